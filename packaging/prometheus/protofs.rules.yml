# Prometheus alert rules for protofs. List this file, or a copy with your own thresholds, under rule_files.
groups:
  - name: protofs
    rules:
      - alert: ProtofsDown
        expr: up{csi_volume_state!="releasing"} == 0 and on (job, instance) last_over_time(protofs_health{state="ok"}[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The daemon does not answer. Check the mount and its log.

      - alert: ProtofsFailed
        expr: protofs_health{state="failed"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: fsync fails, or reads are stale. `protofs status` has the reason.

      - alert: ProtofsDegraded
        expr: protofs_health{state="degraded"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The store works, but needs attention. `protofs status` has the reason.

      - alert: ProtofsCorruptData
        expr: protofs_corrupt_bytes > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanize1024 }}B are corrupt. `protofs status -v` names the files."

      - alert: ProtofsScrubRepaired
        expr: protofs_scrub_repaired_bytes > 0 and time() - protofs_scrub_timestamp_seconds < 86400
        labels: {severity: warning}
        annotations:
          summary: A scrub had to repair data. Check the disk.

      - alert: ProtofsScrubOverdue
        expr: time() - (protofs_scrub_due_timestamp_seconds > 0) > 7 * 86400
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The scrub is over a week late. See `protofs status`, or run `protofs scrub`.

      - alert: ProtofsScrubIncomplete
        expr: protofs_scrub_skipped_bytes > 0
        labels: {severity: warning}
        annotations:
          summary: The last scrub has skipped data. See .protofs/.ctl/errors, and run `protofs scrub`.

      - alert: ProtofsUploadLag
        expr: protofs_cloud_seconds_behind > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The upload or the replica is {{ $value | humanizeDuration }} behind. See .protofs/.ctl/upload.

      # A Kubernetes volume serves no metrics during its last upload. The scrape configuration sets these labels.
      - alert: ProtofsVolumeNotReleased
        expr: up{csi_volume_state="releasing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Node {{ $labels.node }} has not finished uploading the claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }}.
            Keep the node, and see the log of the volume's pod.

      - alert: ProtofsBucketDamaged
        expr: protofs_cloud_unrepaired > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The bucket cannot be restored completely. See `protofs status -v`.

      - alert: ProtofsAuditFoundProblems
        expr: protofs_cloud_audit_problems > 0
        labels: {severity: warning}
        annotations:
          summary: The bucket has lost objects. Check its lifecycle rules.

      # Only a mount that uploads audits its bucket.
      - alert: ProtofsAuditOverdue
        expr: >-
          time() - protofs_cloud_audit_timestamp_seconds > 2 * 86400
          unless ignoring (state) protofs_cloud_state{state=~"reading|following"} == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: The daily audit of the bucket does not finish. See .protofs/.ctl/upload.

      - alert: ProtofsDiskLow
        expr: protofs_disk_available_bytes / protofs_disk_total_bytes < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Less than a tenth of the disk is free. Run `protofs gc`, or add space.

      - alert: ProtofsDiskFilling
        expr: protofs_disk_full_days < 7 and protofs_disk_max_bytes == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The disk will be full within a week. Add space, or set disk_max.

      - alert: ProtofsNoLeader
        expr: protofs_cluster_writer == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: This member has no leader. See `protofs cluster status`.

      - alert: ProtofsMemberOutOfSync
        expr: protofs_cluster_member_level == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.node }} is unreachable or behind. See `protofs cluster status`.

      - alert: ProtofsFrequentElections
        expr: changes(protofs_cluster_term[1h]) > 5
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing. Check the network and the disks, or raise election_timeout.
