apiVersion: v1
kind: Service
metadata:
  {{- include "ironkeeper.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ quote .Values.service.type }}
  {{- with .Values.service.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  {{- with .Values.service.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  loadBalancerSourceRanges: {{ toJson .Values.service.loadBalancerSourceRanges }}
  {{- end }}
  selector:
    {{- include "ironkeeper.serverLabels" . | nindent 4 }}
  ports:
    {{- $nodePorts := ternary dict .Values.service.nodePorts (eq .Values.service.type "ClusterIP") }}
    {{- if not .Values.service.disableBaseClientPort }}
    - name: tcp-client
      port: {{ int .Values.service.ports.client }}
      targetPort: client
      {{- with ($nodePorts).client }}
      nodePort: {{ int . }}
      {{- end }}
    {{- end }}
    {{- if .Values.tls.client.enabled }}
    - name: tcp-client-tls
      port: {{ int .Values.service.ports.tls }}
      targetPort: client-tls
      {{- with ($nodePorts).tls }}
      nodePort: {{ int . }}
      {{- end }}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "ironkeeper.metadata" (list . "-headless") | nindent 2 }}
spec:
  clusterIP: None
  # The servers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "ironkeeper.serverLabels" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 2181}
    - {name: tcp-client-tls, port: 3181}
    - {name: tcp-follower, port: 2888}
    - {name: tcp-election, port: 3888}
    - {name: tcp-admin, port: 8080}
    {{- if .Values.metrics.enabled }}
    - {name: http-metrics, port: {{ int .Values.metrics.containerPort }}}
    {{- end }}
