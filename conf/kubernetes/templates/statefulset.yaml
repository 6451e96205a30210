{{- $labels := include "ironkeeper.serverLabels" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ironkeeper.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ print (include "ironkeeper.fullname" .) "-headless" | quote }}
  # No pod is ready without a quorum.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- include "ironkeeper.updateStrategy" . | nindent 4 }}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ merge (dict) $labels .Values.podLabels | toJson }}
      {{- $checksum := print (include "ironkeeper.settings" .) (.Files.Get "scripts/start.sh") | sha256sum }}
      annotations: {{ merge (dict "checksum/settings" $checksum) .Values.podAnnotations | toJson }}
    spec:
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else if .Values.podAntiAffinityPreset }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $term }}}
          {{- end }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      {{- include "ironkeeper.pod" (dict "root" . "role" "server") | nindent 6 }}
          ports:
            - {name: client, containerPort: 2181}
            - {name: client-tls, containerPort: 3181}
            - {name: follower, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: {{ int .Values.metrics.containerPort }}}
            {{- end }}
          command: [bash, /chart/start.sh]
          {{- if .Values.diagnosticMode.enabled }}
          args: {{ include "ironkeeper.idle" . }}
          readinessProbe:
            exec: {command: [test, -e, /data/data/conf/zoo.cfg, -a, -s, /data/data/myid]}
          {{- else }}
          args: [zkServer.sh, start-foreground]
          {{- /* 30 s for DNS caches, and 5 s for Kubernetes to publish a new pod's address. */}}
          {{- $ready := "ready, '35'" }}
          {{- range $name, $check := dict "startupProbe" "live" "livenessProbe" "live" "readinessProbe" $ready }}
          {{- $probe := index $.Values $name }}
          {{- /* A custom probe is written for another image, so the chart's own takes its place. */}}
          {{- if or $probe.enabled (index $.Values (print "custom" (title $name))) }}
          {{ $name }}:
            exec: {command: [/docker-healthcheck.sh, {{ $check }}]}
            {{- omit $probe "enabled" "probeCommandTimeout" | toYaml | nindent 12 }}
          {{- end }}
          {{- end }}
          {{- end }}
  volumeClaimTemplates:
    {{- $sizes := dict "data" .Values.persistence.size }}
    {{- if .Values.dataLogDir }}
    {{- $_ := set $sizes "data-log" .Values.persistence.dataLogDir.size }}
    {{- end }}
    {{- $global := .Values.global | default dict }}
    {{- $class := coalesce $global.storageClass .Values.persistence.storageClass $global.defaultStorageClass }}
    {{- range $name, $size := $sizes }}
    - metadata:
        name: {{ $name }}
        {{- range $key := list "annotations" "labels" }}
        {{- with index $.Values.persistence $key }}
        {{ $key }}: {{ toJson . }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: {{ toJson $.Values.persistence.accessModes }}
        {{- with $class }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote $size }}
    {{- end }}
