# Input for `promtool test rules`. The clock starts at 0. An instance "bad" must fire, and the others must not.
rule_files: [../../../packaging/prometheus/protofs.rules.yml]
evaluation_interval: 30m
tests:
  - name: health and damage
    interval: 5m
    input_series:
      - {series: 'up{instance="bad"}', values: '1 0x12'}
      - {series: 'protofs_health{instance="bad", state="ok"}', values: '1 stale'}
      - {series: 'up{instance="another_exporter"}', values: '0x12'}
      - {series: 'protofs_health{instance="bad", state="failed"}', values: '1x12'}
      - {series: 'protofs_health{instance="failover", state="failed"}', values: '0x11 1'}
      - {series: 'protofs_health{instance="bad", state="degraded"}', values: '1x12'}
      - {series: 'protofs_health{instance="good", state="degraded"}', values: '0x12'}
      - {series: 'protofs_corrupt_bytes{instance="bad"}', values: '65536x12'}
      - {series: 'protofs_corrupt_bytes{instance="healed"}', values: '65536x5 0x6'}
    alert_rule_test:
      - alertname: ProtofsDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations: {summary: "The daemon does not answer. Check the mount and its log."}
      - alertname: ProtofsFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, state: failed}
            exp_annotations: {summary: "fsync fails, or reads are stale. `protofs status` has the reason."}
      - alertname: ProtofsDegraded
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning, state: degraded}
            exp_annotations: {summary: "The store works, but needs attention. `protofs status` has the reason."}
      - alertname: ProtofsCorruptData
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations: {summary: "64kiB are corrupt. `protofs status -v` names the files."}

  - name: Kubernetes volumes
    interval: 5m
    input_series:
      - {series: 'protofs_health{instance="bad", state="ok"}', values: '1 stale'}
      - {series: 'up{instance="bad", csi_volume_state="releasing", node="n", namespace="a", persistentvolumeclaim="b"}', values: '_ 0x11'}
      - {series: 'up{instance="just_stopped", csi_volume_state="releasing"}', values: '_x11 0 0'}
      - {series: 'up{instance="mounted"}', values: '1x12'}
    alert_rule_test:
      - {alertname: ProtofsDown, eval_time: 1h, exp_alerts: []}
      - alertname: ProtofsVolumeNotReleased
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning, csi_volume_state: releasing, node: n, namespace: a, persistentvolumeclaim: b}
            exp_annotations: {summary: "Node n has not finished uploading the claim a/b. Keep the node, and see the log of the volume's pod."}

  - name: scrub and audit
    interval: 5m
    input_series:
      - {series: 'protofs_scrub_due_timestamp_seconds{instance="bad"}', values: '1x2592'}
      - {series: 'protofs_scrub_due_timestamp_seconds{instance="off"}', values: '0x2592'}
      - {series: 'protofs_scrub_due_timestamp_seconds{instance="running"}', values: '600000x2592'}
      - {series: 'protofs_scrub_repaired_bytes{instance="bad"}', values: '1x2592'}
      - {series: 'protofs_scrub_timestamp_seconds{instance="bad"}', values: '770000x2592'}
      - {series: 'protofs_scrub_repaired_bytes{instance="long_ago"}', values: '1x2592'}
      - {series: 'protofs_scrub_timestamp_seconds{instance="long_ago"}', values: '1x2592'}
      - {series: 'protofs_scrub_skipped_bytes{instance="bad"}', values: '1x2592'}
      - {series: 'protofs_scrub_skipped_bytes{instance="good"}', values: '0x2592'}
      - {series: 'protofs_cloud_audit_timestamp_seconds{instance="bad"}', values: '0x2592'}
      - {series: 'protofs_cloud_state{instance="bad", state="reading"}', values: '0x2592'}
      - {series: 'protofs_cloud_audit_timestamp_seconds{instance="follower"}', values: '0x2592'}
      - {series: 'protofs_cloud_state{instance="follower", state="reading"}', values: '1x2592'}
      - {series: 'protofs_cloud_audit_timestamp_seconds{instance="good"}', values: '700000x2592'}
    alert_rule_test:
      - alertname: ProtofsScrubOverdue
        eval_time: 9d
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The scrub is over a week late. See `protofs status`, or run `protofs scrub`."}
      - alertname: ProtofsScrubRepaired
        eval_time: 9d
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "A scrub had to repair data. Check the disk."}
      - alertname: ProtofsScrubIncomplete
        eval_time: 9d
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The last scrub has skipped data. See .protofs/.ctl/errors, and run `protofs scrub`."}
      - alertname: ProtofsAuditOverdue
        eval_time: 9d
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The daily audit of the bucket does not finish. See .protofs/.ctl/upload."}

  - name: bucket and disk
    interval: 5m
    input_series:
      - {series: 'protofs_cloud_seconds_behind{instance="bad"}', values: '0+300x12'}
      - {series: 'protofs_cloud_seconds_behind{instance="good"}', values: '5x12'}
      - {series: 'protofs_cloud_unrepaired{instance="bad"}', values: '1x12'}
      - {series: 'protofs_cloud_unrepaired{instance="repairing"}', values: '0x10 1 1'}
      - {series: 'protofs_cloud_audit_problems{instance="bad"}', values: '1x12'}
      - {series: 'protofs_cloud_audit_problems{instance="good"}', values: '0x12'}
      - {series: 'protofs_disk_available_bytes{instance="bad"}', values: '9x12'}
      - {series: 'protofs_disk_total_bytes{instance="bad"}', values: '100x12'}
      - {series: 'protofs_disk_available_bytes{instance="unknown"}', values: '0x12'}
      - {series: 'protofs_disk_total_bytes{instance="unknown"}', values: '0x12'}
      - {series: 'protofs_disk_full_days{instance="bad"}', values: '3x12'}
      - {series: 'protofs_disk_max_bytes{instance="bad"}', values: '0x12'}
      - {series: 'protofs_disk_full_days{instance="evicts"}', values: '3x12'}
      - {series: 'protofs_disk_max_bytes{instance="evicts"}', values: '100x12'}
    alert_rule_test:
      - alertname: ProtofsUploadLag
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The upload or the replica is 1h 0m 0s behind. See .protofs/.ctl/upload."}
      - alertname: ProtofsBucketDamaged
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations: {summary: "The bucket cannot be restored completely. See `protofs status -v`."}
      - alertname: ProtofsAuditFoundProblems
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The bucket has lost objects. Check its lifecycle rules."}
      - alertname: ProtofsDiskLow
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "Less than a tenth of the disk is free. Run `protofs gc`, or add space."}
      - alertname: ProtofsDiskFilling
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The disk will be full within a week. Add space, or set disk_max."}

  - name: cluster
    interval: 5m
    input_series:
      - {series: 'protofs_cluster_writer{instance="bad"}', values: '0x12'}
      - {series: 'protofs_cluster_writer{instance="failover"}', values: '1x11 0'}
      - {series: 'protofs_cluster_member_level{instance="bad", node="2"}', values: '0x12'}
      - {series: 'protofs_cluster_member_level{instance="bad", node="3"}', values: '1x12'}
      - {series: 'protofs_cluster_term{instance="bad"}', values: '1+1x12'}
      - {series: 'protofs_cluster_term{instance="failover"}', values: '1x5 2x6'}
    alert_rule_test:
      - alertname: ProtofsNoLeader
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations: {summary: "This member has no leader. See `protofs cluster status`."}
      - alertname: ProtofsMemberOutOfSync
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning, node: "2"}
            exp_annotations: {summary: "Member 2 is unreachable or behind. See `protofs cluster status`."}
      - alertname: ProtofsFrequentElections
        eval_time: 1h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations: {summary: "The leader keeps changing. Check the network and the disks, or raise election_timeout."}
