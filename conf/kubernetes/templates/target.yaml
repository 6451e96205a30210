{{- /* Tells pods the new replicaCount before the scale-down hook runs. Other objects change only after all hooks. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ironkeeper.metadata" (list . "-target") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-weight: "-1"
data:
  replicas: {{ int .Values.replicaCount | quote }}
