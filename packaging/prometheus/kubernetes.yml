# Scrapes the volumes of the CSI driver. Add the job to a Prometheus that may list and watch the pods of the driver's namespace.
# With the Prometheus Operator, set the chart's metrics.podMonitor instead.
scrape_configs:
  - job_name: protofs-csi
    kubernetes_sd_configs:
      - role: pod
        namespaces: {names: [protofs]}
        selectors: [{role: pod, label: app.kubernetes.io/name=protofs-csi-volume, field: status.phase=Running}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
      # The claim has the same labels as in kubelet_volume_stats_*.
      - {source_labels: [__meta_kubernetes_pod_label_csi_protofs_claim_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_annotation_csi_protofs_claim], target_label: persistentvolumeclaim}
      - {source_labels: [__meta_kubernetes_pod_node_name], target_label: node}
      # The driver sets this annotation when the last upload begins.
      - source_labels: [__meta_kubernetes_pod_annotation_cluster_autoscaler_kubernetes_io_safe_to_evict]
        regex: "false"
        target_label: csi_volume_state
        replacement: releasing
