{{- if .Values.metrics.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "ironkeeper.metadata" (list . "") | nindent 2 }}
    {{- with .Values.metrics.serviceMonitor.additionalLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "ironkeeper.labels" . | nindent 6 }}
  endpoints:
    - port: http-metrics
      path: /metrics
      interval: {{ quote .Values.metrics.serviceMonitor.interval }}
      {{- /* The job is named after the Service, and the alert IronKeeperDown selects it by name. */}}
      {{- $name := include "ironkeeper.fullname" . }}
      {{- if not (regexMatch "zookeeper|ironkeeper" $name) }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ print $name "-ironkeeper" | quote }}}
      {{- end }}
{{- end }}
