{{- $name := include "ironkeeper.fullname" . }}
{{- $domain := include "ironkeeper.domain" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ironkeeper.metadata" (list . "-chart") | nindent 2 }}
data:
  servers: |
    {{- range until (int .Values.replicaCount) }}
    server.{{ add . $.Values.minServerId }}={{ $name }}-{{ . }}.{{ $domain }}:2888:3888
    {{- end }}
  {{- dict "settings" (include "ironkeeper.settings" .) | toYaml | nindent 2 }}
  ignored-values: {{ include "ironkeeper.ignoredValues" . | quote }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
