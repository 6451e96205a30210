{{- if .Values.pdb.create -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "ironkeeper.metadata" (list . "") | nindent 2 }}
spec:
  {{- if .Values.pdb.minAvailable }}
  minAvailable: {{ toJson .Values.pdb.minAvailable }}
  {{- else if has .Values.pdb.maxUnavailable (list "" nil) }}
  maxUnavailable: 1
  {{- else }}
  maxUnavailable: {{ toJson .Values.pdb.maxUnavailable }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "ironkeeper.serverLabels" . | nindent 6 }}
{{- end }}
