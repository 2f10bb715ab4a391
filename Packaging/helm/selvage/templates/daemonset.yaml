{{- /* After an upgrade with --reuse-values, values that the previous chart lacked have no default. */ -}}
{{- $repository := index (.Chart.Annotations | default dict) "selvage/image" | default "localhost/selvage" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: selvage }
  # The new pod takes over from the old one, which stays until the new pod has been ready for this long.
  # Kubernetes can miss the end of this time when several nodes update at once, and then stalls. A cleanup can't be undone anyway.
  minReadySeconds: {{ ternary 0 5 .Values.cleanup }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: {{ ternary "100%" "1" .Values.cleanup }}
      maxUnavailable: 0
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "selvage") (.Values.podLabels | default dict) | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: selvage
      priorityClassName: {{ .Values.priorityClassName | default "system-node-critical" | quote }}
      hostNetwork: true
      dnsPolicy: Default
      enableServiceLinks: false
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") (.Values.nodeSelector | default dict) | toJson }}
      tolerations: {{ .Values.tolerations | default (list (dict "operator" "Exists")) | toJson }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        # No ports are declared, because they would keep the second pod of an update off the node.
        - name: selvage
          image: {{ .Values.image | default (printf "%s:%s" $repository .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          command:
            - selvage
            - kubernetes
            - supervise
            - {{ required "set apiServer to a URL that the hosts reach without a Service, such as https://192.0.2.1:6443" .Values.apiServer | quote }}
            {{- if .Values.cleanup }}
            - --cleanup
            {{- end }}
            - --
            - --datapath={{ .Values.datapath }}
            - --log-level={{ .Values.logLevel }}
            {{- with .Values.bfdInterval }}
            - --bfd-interval={{ int . }}
            {{- end }}
            {{- with (.Values.metrics).port }}
            - --metrics-port={{ int . }}
            {{- end }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          securityContext: { privileged: true, readOnlyRootFilesystem: true }
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          # There is no liveness probe: the container's init process restarts a node that crashes or is stuck.
          # Each probe starts the container runtime's CLI, which is costly on a small host. So probes are frequent
          # only until the first success. The startup probe never gives up, because a restart wouldn't help.
          startupProbe:
            exec: { command: [test, -e, /run/ready] }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1000000
          readinessProbe:
            exec: { command: [test, -e, /run/ready] }
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 2
          volumeMounts:
            - { name: run, mountPath: /run }
            - { name: tmp, mountPath: /tmp }
            - { name: sockets, mountPath: /run/selvage }
            - { name: data, mountPath: /var/lib/selvage }
            - { name: cni-bin, mountPath: /opt/cni/bin }
            - { name: cni-conf, mountPath: /etc/cni/net.d }
            - { name: join-token, mountPath: /var/run/secrets/selvage, readOnly: true }
            # For the host's nft. Without propagation, the pod would keep other pods' volumes mounted.
            - { name: host, mountPath: /host, readOnly: true, mountPropagation: HostToContainer }
      volumes:
        - { name: run, emptyDir: { medium: Memory } }
        - { name: tmp, emptyDir: { medium: Memory } }
        - { name: sockets, hostPath: { path: /run/selvage, type: DirectoryOrCreate } }
        - { name: data, hostPath: { path: {{ quote .Values.dataDir }}, type: DirectoryOrCreate } }
        - { name: cni-bin, hostPath: { path: {{ quote .Values.cni.binDir }}, type: DirectoryOrCreate } }
        - { name: cni-conf, hostPath: { path: {{ quote .Values.cni.confDir }}, type: DirectoryOrCreate } }
        - { name: host, hostPath: { path: /, type: Directory } }
        - name: join-token
          projected:
            sources:
              - serviceAccountToken: { path: token, audience: selvage, expirationSeconds: 600 }
