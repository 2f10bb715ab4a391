# The leader watches these values, so changing them restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: selvage-config
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
data:
  values.json: {{ pick .Values "podNetworks" "serviceNetworks" "reach" "loadBalancer" "encrypt" "mtu" "finishUpgradeAfter" | toJson | quote }}
