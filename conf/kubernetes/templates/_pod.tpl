{{/*
The specification that servers and jobs share. It ends inside the container, which the caller
continues. Takes "root", and "role": server, backup or hook. It must not depend on replicaCount.
*/}}
{{- define "ironkeeper.pod" -}}
{{- $values := .root.Values }}
{{- $isServer := eq .role "server" }}
{{- $dataLogDir := ternary $values.dataLogDir "" $isServer }}
{{- /* A hook runs before the upgrade that may create these objects. */}}
{{- $isOptional := eq .role "hook" }}
{{- $secrets := include "ironkeeper.secrets" .root | fromYaml }}
{{- $account := include "ironkeeper.serviceAccount" .root | fromYaml -}}
{{- /* Always named: if an upgrade only omits the name, Kubernetes keeps the previous one. */ -}}
serviceAccountName: {{ ternary "default" $account.name (and $isOptional $account.create) | quote }}
automountServiceAccountToken: {{ $values.automountServiceAccountToken | default false }}
enableServiceLinks: false
{{- if $values.podSecurityContext.enabled }}
securityContext: {{ include "ironkeeper.securityContext" (list .root $values.podSecurityContext) }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" "hostAliases" "dnsPolicy" "dnsConfig" }}
{{- with index $values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with concat (($values.global).imagePullSecrets | default list) ($values.image.pullSecrets | default list) }}
imagePullSecrets:
  {{- range uniq . }}
  - {{ ternary . (dict "name" .) (kindIs "map" .) | toJson }}
  {{- end }}
{{- end }}
volumes:
  - name: chart
    configMap:
      name: {{ print (include "ironkeeper.fullname" .root) "-chart" | quote }}
      optional: {{ $isOptional }}
  - name: target
    configMap:
      name: {{ print (include "ironkeeper.fullname" .root) "-target" | quote }}
      optional: true
  - {name: run, emptyDir: {medium: Memory}}
  - {name: logs, emptyDir: {}}
  {{- range $name, $secret := $secrets }}
  - name: {{ $name }}
    secret: {secretName: {{ quote $secret }}, optional: {{ $isOptional }}}
  {{- end }}
  {{- if not $isServer }}
  - {name: data, emptyDir: {}}
  {{- end }}
  {{- if eq .role "backup" }}
  - name: backup
    persistentVolumeClaim:
      claimName: {{ required "backup.existingClaim is required" $values.backup.existingClaim | quote }}
  {{- end }}
  {{- range $values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
containers:
  - name: zookeeper
    {{- $registry := ($values.global).imageRegistry | default $values.image.registry }}
    {{- $repository := list $registry $values.image.repository | compact | join "/" }}
    image: {{ printf "%s:%v" $repository ($values.image.tag | default .root.Chart.AppVersion) | quote }}
    imagePullPolicy: {{ quote $values.image.pullPolicy }}
    {{- if $values.containerSecurityContext.enabled }}
    securityContext: {{ include "ironkeeper.securityContext" (list .root $values.containerSecurityContext) }}
    {{- end }}
    {{- if eq .role "hook" }}
    resources: {{ include "ironkeeper.hookResources" .root }}
    {{- else }}
    resources: {{ toJson $values.resources }}
    {{- end }}
    {{- if or $values.extraEnvVarsCM $values.extraEnvVarsSecret }}
    envFrom:
      {{- range $kind, $name := dict "configMapRef" $values.extraEnvVarsCM "secretRef" $values.extraEnvVarsSecret }}
      {{- if $name }}
      - {{ $kind }}: {name: {{ tpl $name $.root | quote }}, optional: {{ $isOptional }}}
      {{- end }}
      {{- end }}
    {{- end }}
    env:
      {{- if $isServer }}
      - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      {{- end }}
      {{- /* The subdirectory "data" is where Bitnami's volumes have it. */}}
      {{- $env := dict
        "ZOO_DATA_DIR" "/data/data"
        "ZOO_DATA_LOG_DIR" ($dataLogDir | default "/data/data")
        "ZOO_RUN_DIR" "/run/zookeeper"
        "ZOO_CFG_EXTRA_FILE" "/chart/settings"
        "ZOO_SUPER_PASSWORD_FILE" "/secrets/superuser/super-password"
        "ZOO_TICK_TIME" (int $values.tickTime)
        "ZOO_INIT_LIMIT" (int $values.initLimit)
        "ZOO_SYNC_LIMIT" (int $values.syncLimit)
        "ZOO_MAX_CLIENT_CNXNS" (int $values.maxClientCnxns)
        "ZOO_AUTOPURGE_PURGEINTERVAL" (int $values.autopurge.purgeInterval)
        "ZOO_AUTOPURGE_SNAPRETAINCOUNT" (int $values.autopurge.snapRetainCount)
        "ZOO_4LW_COMMANDS_WHITELIST" $values.fourlwCommandsWhitelist
        "ZOO_LOG4J_PROP" (print $values.logLevel ",CONSOLE")
        "JVMFLAGS" $values.jvmFlags
      }}
      {{- range $side, $user := dict "client" "clientUser" "quorum" "learnerUser" }}
      {{- $auth := index $values.auth $side }}
      {{- if $auth.enabled }}
      {{- range $suffix, $key := dict "_USER" $user "_USERS" "serverUsers" }}
      {{- $value := index $auth $key | required (printf "auth.%s.%s is required" $side $key) }}
      {{- $_ := set $env (print (upper $side) $suffix) $value }}
      {{- end }}
      {{- $jaas := "-Djava.security.auth.login.config=/run/zookeeper/jaas.conf " }}
      {{- $_ := set $env "JVMFLAGS" (print $jaas $values.jvmFlags) }}
      {{- end }}
      {{- end }}
      {{- range $name, $value := $env }}
      - {name: {{ $name }}, value: {{ quote $value }}}
      {{- end }}
      {{- range $values.extraEnvVars }}
      - {{ toJson . }}
      {{- end }}
    volumeMounts:
      - {name: chart, mountPath: /chart, readOnly: true}
      - {name: target, mountPath: /target, readOnly: true}
      - {name: run, mountPath: /run/zookeeper}
      - {name: logs, mountPath: /logs}
      - {name: data, mountPath: /data}
      {{- with $dataLogDir }}
      - {name: data-log, mountPath: {{ quote . }}}
      {{- end }}
      {{- range $name, $_ := $secrets }}
      - {name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true}
      {{- end }}
      {{- if eq .role "backup" }}
      - {name: backup, mountPath: /backup}
      {{- end }}
      {{- range $values.extraVolumeMounts }}
      - {{ toJson . }}
      {{- end }}
{{- end }}

{{/*
A hook holds no data, and must fit beside the servers. It names the same resources as they do,
because a ResourceQuota may require each. The caps leave a margin for a LimitRange's minimum.
*/}}
{{- define "ironkeeper.hookResources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) }}
{{- range $amounts := compact (list $resources.requests $resources.limits) }}
{{- range $name, $cap := dict "cpu" "250m" "memory" "512Mi" }}
{{- $amount := include "ironkeeper.quantity" (get $amounts $name) | float64 }}
{{- if gt $amount (include "ironkeeper.quantity" $cap | float64) }}
{{- $_ := set $amounts $name $cap }}
{{- end }}
{{- end }}
{{- end }}
{{- .Values.hookResources | default $resources | toJson }}
{{- end }}

{{/* A quantity such as 1.5Gi as a number. It is 0 if the quantity is empty or has another unit. */}}
{{- define "ironkeeper.quantity" -}}
{{- $factors := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit) }}
{{- end }}

{{/* Arguments that wait until the pod is deleted. PID 1 ignores a signal that it does not handle. */}}
{{- define "ironkeeper.idle" -}}
[bash, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
{{- end }}

{{/* Takes the root context and a security context. OpenShift assigns the IDs, and rejects others. */}}
{{- define "ironkeeper.securityContext" -}}
{{- $root := first . }}
{{- $context := omit (last .) "enabled" }}
{{- $adapt := ((($root.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- $isOpenShift := $root.Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") $isOpenShift) }}
{{- $context = omit $context "fsGroup" "runAsUser" "runAsGroup" }}
{{- end }}
{{- if not $context.seLinuxOptions }}
{{- $context = omit $context "seLinuxOptions" }}
{{- end }}
{{- toJson $context }}
{{- end }}
