{{- /* Rejects values that would otherwise fail late, or be ignored at a risk to data or security. */}}
{{- $values := .Values }}
{{- if not (regexMatch "^[1-9][0-9]*$" (toString $values.replicaCount)) }}
{{- fail "replicaCount must be a whole number of at least 1" }}
{{- end }}
{{- if or (lt (int $values.minServerId) 0) (gt (add $values.minServerId $values.replicaCount) 255) }}
{{- fail "minServerId and replicaCount must give server IDs from 0 to 254" }}
{{- end }}
{{- if gt (len (include "ironkeeper.fullname" .)) (ternary 45 52 $values.backup.enabled) }}
{{- fail "The name is too long. Set fullnameOverride to at most 45 characters" }}
{{- end }}
{{- if and $values.service.disableBaseClientPort (not $values.tls.client.enabled) }}
{{- fail "service.disableBaseClientPort needs tls.client.enabled" }}
{{- end }}
{{- if and $values.metrics.serviceMonitor.enabled (not $values.metrics.enabled) }}
{{- fail "metrics.serviceMonitor.enabled needs metrics.enabled" }}
{{- end }}
{{- if not (has $values.tls.client.auth (list "none" "want" "need")) }}
{{- fail "tls.client.auth must be none, want or need" }}
{{- end }}
{{- if not (has $values.podAntiAffinityPreset (list "soft" "hard" "")) }}
{{- fail "podAntiAffinityPreset must be soft, hard or empty" }}
{{- end }}
{{- if regexMatch "(^|/)bitnami(legacy)?/zookeeper$" $values.image.repository }}
{{- fail "image.repository names Bitnami's image. Set it to IronKeeper's" }}
{{- end }}
{{- range $name, $port := dict "client" "2181" "tls" "3181" "follower" "2888" "election" "3888" }}
{{- if ne (get ($values.containerPorts | default dict) $name | default $port | toString) $port }}
{{- fail (printf "containerPorts.%s must be %s" $name $port) }}
{{- end }}
{{- end }}
{{- /* The values of a disabled policy have no effect. */}}
{{- $policy := $values.networkPolicy | default dict }}
{{- $hasPolicy := ne (toString $policy.enabled) "false" }}
{{- $policy = ternary $policy dict $hasPolicy }}
{{- range $name, $isSet := dict
  "allowAnonymousLogin=false" (eq (toString $values.allowAnonymousLogin) "false")
  "auth.enabled" $values.auth.enabled
  "config" $values.config
  "configuration" $values.configuration
  "existingConfigmap" $values.existingConfigmap
  "extraDeploy" $values.extraDeploy
  "image.digest" $values.image.digest
  "namespaceOverride" $values.namespaceOverride
  "networkPolicy.allowExternalEgress=false" (eq (toString $policy.allowExternalEgress) "false")
  "persistence.enabled=false" (eq (toString $values.persistence.enabled) "false")
  "persistence.existingClaim" $values.persistence.existingClaim
  "persistence.dataLogDir.existingClaim" $values.persistence.dataLogDir.existingClaim
  "persistence.selector" $values.persistence.selector
  "persistence.dataLogDir.selector" $values.persistence.dataLogDir.selector
  "securityContext" $values.securityContext
  "service.headless.servicenameOverride" ($values.service.headless).servicenameOverride
  "service.tls.client_enable" ($values.service.tls).client_enable
  "service.tls.quorum_enable" ($values.service.tls).quorum_enable
  "zooServers" $values.zooServers
}}
{{- if $isSet }}
{{- fail (printf "Bitnami's value %s is not supported. See values.yaml" $name) }}
{{- end }}
{{- end }}
{{- /* Policies add up, so either default would be wrong: true reopens what others close, and false cuts clients off. */}}
{{- if and $hasPolicy (not (has (toString $policy.allowExternal) (list "true" "false"))) }}
{{- fail (list
  "networkPolicy.allowExternal must be true or false. The chart's NetworkPolicy closes the quorum ports, and must know which clients to admit:"
  "  --set networkPolicy.allowExternal=true   admits every client, even one that another policy, such as a default deny, keeps out."
  (printf "  --set networkPolicy.allowExternal=false  admits this release's pods, pods in this namespace with the label %s-client=true," (include "ironkeeper.fullname" .))
  "      and the sources in networkPolicy.ingressNSMatchLabels and networkPolicy.extraIngress. Other clients, and Prometheus, need a policy that admits them."
  "Choose false if policies of your own already decide who reaches the servers."
  | join "\n") }}
{{- end }}
