{{- $metrics := .Values.metrics | default dict }}
{{- $labels := merge (dict "app.kubernetes.io/name" "selvage") ($metrics.labels | default dict) }}
{{- if $metrics.podMonitor }}
{{- $port := int (required "metrics.podMonitor needs metrics.port: set it to a port that is free on all nodes" $metrics.port) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: selvage }
  podMetricsEndpoints:
    # The pods declare no ports, so the address is made here.
    - relabelings:
        - { sourceLabels: [__meta_kubernetes_pod_ip], regex: "([0-9.]+)", targetLabel: __address__, replacement: "$1:{{ $port }}" }
        - { sourceLabels: [__meta_kubernetes_pod_ip], regex: "(.*:.*)", targetLabel: __address__, replacement: "[$1]:{{ $port }}" }
        - { sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance }
        - { targetLabel: job, replacement: selvage }
{{- end }}
{{- if $metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  {{- $logs := printf "kubectl -n %s logs -l app.kubernetes.io/name=selvage" .Release.Namespace }}
  {{- .Files.Get "alerts.yml" | replace "systemctl status selvage" $logs | replace "journalctl -u selvage" $logs | nindent 2 }}
{{- end }}
