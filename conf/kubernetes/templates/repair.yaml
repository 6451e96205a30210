{{- /*
A rolling update waits for its first pod, which cannot become ready alone. So if no pod is ready,
and there is thus no quorum to keep, the upgrade replaces all pods at once. Helm deletes the object
that has a hook's name, and then the hook, so it creates the StatefulSet again. The claims remain.
*/}}
{{- $name := include "ironkeeper.fullname" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $isDown := and .Release.IsUpgrade $live (not ($live.status).readyReplicas) }}
{{- if $isDown }}
{{- /* On a node that has lost contact with the control plane, only ContainersReady stays true. */}}
{{- range until (int $live.spec.replicas) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- range ($pod.status).conditions }}
{{- if and (has .type (list "Ready" "ContainersReady")) (eq .status "True") }}
{{- $isDown = false }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $keepsClaims := ne (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenDeleted" "" $live) "Delete" }}
{{- $strategy := include "ironkeeper.updateStrategy" . | fromYaml }}
{{- $updatesAllPods := and (eq $strategy.type "RollingUpdate") (not ($strategy.rollingUpdate).partition) }}
{{- if and $isDown $keepsClaims $updatesAllPods -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ironkeeper.metadata" (list . "") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    # Last, so that the failure of another hook leaves the StatefulSet in place.
    helm.sh/hook-weight: "1000000"
spec:
  replicas: 0
  serviceName: unused
  selector:
    matchLabels: {ironkeeper-repair: {{ quote $name }}}
  template:
    metadata:
      labels: {ironkeeper-repair: {{ quote $name }}}
    spec:
      {{- include "ironkeeper.pod" (dict "root" . "role" "hook") | nindent 6 }}
{{- end }}
