{{- $name := print .Release.Name "-zookeeper" }}
{{- $count := int (.Values.replicaCount | default 1) }}
{{- $labels := dict
  "app.kubernetes.io/name" "zookeeper"
  "app.kubernetes.io/instance" .Release.Name
  "app.kubernetes.io/component" "zookeeper"
-}}
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ toJson $labels }}
  ports:
    - {name: tcp-client, port: 2181, targetPort: client}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ merge (dict "role" "zookeeper") $labels | toJson }}
spec:
  replicas: {{ $count }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1001}
      volumes:
        - {name: empty-dir, emptyDir: {}}
      containers:
        - name: zookeeper
          image: {{ .Values.javaImage }}
          securityContext:
            runAsUser: 1001
            runAsGroup: 1001
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          volumeMounts:
            - {name: empty-dir, mountPath: /tmp}
            - {name: data, mountPath: /bitnami/zookeeper}
          command:
            - bash
            - -ec
            - |
              mkdir -p /bitnami/zookeeper/data
              echo $(( ${POD_NAME##*-} + 1 )) > /bitnami/zookeeper/data/myid
              cat > /tmp/zoo.cfg << END
              dataDir=/bitnami/zookeeper/data
              clientPort=2181
              tickTime=2000
              initLimit=10
              syncLimit=5
              admin.enableServer=false
              {{- range until (ternary $count 0 (gt $count 1)) }}
              server.{{ add1 . }}={{ $name }}-{{ . }}.{{ $name }}-headless.{{ $.Release.Namespace }}.svc.cluster.local:2888:3888;2181
              {{- end }}
              END
              exec /java/bin/java -Xmx256m -XX:TieredStopAtLevel=1 -cp '/jars/*' \
                org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg
          readinessProbe:
            exec: {command: [bash, -c, "ironkeeper 4lw 127.0.0.1 2181 srvr | grep Mode"]}
            periodSeconds: 2
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
