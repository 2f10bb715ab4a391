{{- if and (semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version) (not .Values.serviceNetworks) }}
{{- fail "before Kubernetes 1.33, set serviceNetworks to the cluster's Service CIDRs, such as {10.96.0.0/12}" }}
{{- end }}
# The leader watches these values, so changing them restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: selvage-config
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
data:
  values.json: {{ pick .Values "podNetworks" "serviceNetworks" "reach" "routedNetworks" "dnsServers" "externalIPs" "restrictWorkers" "loadBalancer" "encrypt" "mtu" "tunnel" "tunnelPort" "finishUpgradeAfter" | toJson | quote }}
