{{- define "protofs.monitoring" -}}
apiVersion: monitoring.coreos.com/v1
metadata:
  name: protofs-csi
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge (dict) (.Values.metrics.labels | default dict) (include "protofs.labels" . | fromYaml) | toJson }}
{{- end }}

{{- if .Values.metrics.podMonitor }}
{{- $_ := include "protofs.metricsPort" . | required "metrics.podMonitor needs metrics.enabled" }}
---
kind: PodMonitor
{{ include "protofs.monitoring" . }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-volume}
  podMetricsEndpoints:
    - port: metrics
      # As in packaging/prometheus/kubernetes.yml.
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_label_csi_protofs_claim_namespace], targetLabel: namespace}
        - {sourceLabels: [__meta_kubernetes_pod_annotation_csi_protofs_claim], targetLabel: persistentvolumeclaim}
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        - sourceLabels: [__meta_kubernetes_pod_annotation_cluster_autoscaler_kubernetes_io_safe_to_evict]
          regex: "false"
          targetLabel: csi_volume_state
          replacement: releasing
{{- end }}
{{- with .Values.metrics.rules }}
---
kind: PrometheusRule
{{ include "protofs.monitoring" $ }}
spec:
  groups: {{ (fromYaml .).groups | required "metrics.rules must be the text of a rule file: use --set-file" | toJson }}
{{- end }}
