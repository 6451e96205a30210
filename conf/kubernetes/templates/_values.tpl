{{/* The values that have an effect, or belong to a parent chart. Each includes all below it. */}}
{{- define "ironkeeper.knownValues" -}}
global enabled replicaCount minServerId nameOverride fullnameOverride clusterDomain
image.registry image.repository image.tag image.pullPolicy image.pullSecrets
tickTime initLimit syncLimit maxClientCnxns maxSessionTimeout fourlwCommandsWhitelist
autopurge.snapRetainCount autopurge.purgeInterval logLevel jvmFlags extraConfig dataLogDir
auth.superuser.existingSecret
auth.client.enabled auth.client.clientUser auth.client.serverUsers auth.client.existingSecret
auth.quorum.enabled auth.quorum.learnerUser auth.quorum.serverUsers auth.quorum.existingSecret
tls.client.enabled tls.client.auth tls.client.existingSecret tls.quorum.enabled tls.quorum.existingSecret
service.type service.clusterIP service.loadBalancerIP service.loadBalancerSourceRanges
service.ports.client service.ports.tls service.nodePorts service.disableBaseClientPort service.annotations
networkPolicy.enabled networkPolicy.allowExternal networkPolicy.extraMembers networkPolicy.extraIngress
networkPolicy.ingressNSMatchLabels networkPolicy.ingressNSPodMatchLabels
containerPorts.client containerPorts.tls containerPorts.follower containerPorts.election
persistence.enabled persistence.storageClass persistence.accessModes persistence.size
persistence.annotations persistence.labels persistence.dataLogDir.size
backup.enabled backup.existingClaim backup.schedule backup.keep backup.alertAfter backup.activeDeadlineSeconds
metrics.enabled metrics.containerPort
metrics.serviceMonitor.enabled metrics.serviceMonitor.interval metrics.serviceMonitor.additionalLabels
pdb.create pdb.maxUnavailable pdb.minAvailable updateStrategy
serviceAccount.create serviceAccount.name serviceAccount.annotations
serviceAccount.automountServiceAccountToken automountServiceAccountToken
podAntiAffinityPreset affinity nodeSelector tolerations topologySpreadConstraints priorityClassName
podLabels podAnnotations hostAliases dnsPolicy dnsConfig
extraEnvVars extraEnvVarsCM extraEnvVarsSecret extraVolumes extraVolumeMounts resources hookResources
podSecurityContext containerSecurityContext startupProbe livenessProbe readinessProbe diagnosticMode.enabled
{{- end }}

{{/* The names of the other values that are set, separated by spaces. */}}
{{- define "ironkeeper.ignoredValues" -}}
{{- $known := regexSplit "\\s+" (include "ironkeeper.knownValues" .) -1 }}
{{- include "ironkeeper.ignoredBelow" (dict "known" $known "prefix" "" "values" .Values) | trim }}
{{- end }}

{{- define "ironkeeper.ignoredBelow" -}}
{{- range $key, $value := .values }}
{{- $path := print $.prefix $key }}
{{- if not (has $path $.known) }}
{{- if kindIs "map" $value }}
{{- include "ironkeeper.ignoredBelow" (dict "known" $.known "prefix" (print $path ".") "values" $value) }}
{{- else if not (has (toJson $value) (list "null" "[]" "\"\"")) }}
{{- print " " $path }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
