{{- /* Rejects an upgrade from Bitnami's chart that would not continue its ensemble, before it changes anything. */}}
{{- $name := include "ironkeeper.fullname" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $replaced := list }}
{{- if and .Release.IsUpgrade $live }}
{{- $replaced = list $live }}
{{- else if and .Release.IsUpgrade (not .Values.fullnameOverride) }}
{{- /* The name may differ by mistake. With fullnameOverride, another ensemble is intended. */}}
{{- $replaced = (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- end }}
{{- range $old := $replaced }}
{{- $labels := $old.metadata.labels | default dict }}
{{- $isBitnamis := eq (get $labels "role") "zookeeper" }}
{{- if and $isBitnamis (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
{{- $format := "fullnameOverride=%s,nameOverride=%s,replicaCount=%d" }}
{{- $oldName := get $old.spec.selector.matchLabels "app.kubernetes.io/name" }}
{{- $needed := printf $format $old.metadata.name $oldName (int $old.spec.replicas) }}
{{- if ne $needed (printf $format $name (include "ironkeeper.name" $) (int $.Values.replicaCount)) }}
{{- fail (printf "To take over from Bitnami's chart, set %s" $needed) }}
{{- end }}
{{- if ne $old.spec.podManagementPolicy "Parallel" }}
{{- fail (printf "podManagementPolicy cannot change. First run: kubectl delete statefulset %s --cascade=orphan" $name) }}
{{- end }}
{{- end }}
{{- end }}
