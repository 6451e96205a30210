{{- if .Values.backup.enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "ironkeeper.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ .Values.diagnosticMode.enabled }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      {{- /* With --reuse-values, the values of an older release replace values.yaml. */}}
      activeDeadlineSeconds: {{ int .Values.backup.activeDeadlineSeconds | default 21600 }}
      template:
        metadata:
          labels:
            {{- include "ironkeeper.labels" . | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- include "ironkeeper.pod" (dict "root" . "role" "backup") | nindent 10 }}
              command: [bash, /chart/start.sh, ironkeeper, backup, /backup/zookeeper]
              args:
                - --user=super
                - --password-file=/secrets/superuser/super-password
                - {{ print "--keep=" .Values.backup.keep | quote }}
                {{- with .Values.backup.alertAfter }}
                - {{ print "--alert-after=" . | quote }}
                {{- end }}
{{- end }}
{{- if and .Values.diagnosticMode.enabled .Values.backup.existingClaim }}
---
# Gives access to the backup, whose volume the servers' nodes may be unable to share.
apiVersion: v1
kind: Pod
metadata:
  {{- include "ironkeeper.metadata" (list . "-backup") | nindent 2 }}
spec:
  {{- include "ironkeeper.pod" (dict "root" . "role" "backup") | nindent 2 }}
      command: {{ include "ironkeeper.idle" . }}
{{- end }}
