# Every node reports the cluster-wide metrics, so their rules aggregate over the instances.
groups:
  - name: covey
    rules:
      - alert: CoveyNodeDown
        expr: max by (job, node) (covey_node_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.node }} sends no heartbeats. See covey node ls.
      - alert: CoveyScrapeFailing
        expr: up{job="covey"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} cannot be scraped. If none can, check the token and the quorum.
      - alert: CoveyStoreUnavailable
        expr: covey_store_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} cannot read its store. See covey cluster status.
      - alert: CoveyEtcdMemberDown
        expr: max by (job, member) (covey_etcd_member_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The etcd member {{ $labels.member }} does not respond. See covey cluster status.
      - alert: CoveyStoreSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(covey_store_request_duration_seconds_bucket{operation="transaction"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Writes to the store take over a second on {{ $labels.instance }}. Check the voters' disks.
      - alert: CoveyDaemonProblem
        expr: covey_daemon_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Condition {{ $labels.condition }} is false on {{ $labels.instance }}. Run covey doctor there.
      - alert: CoveyNodeUnderPressure
        expr: max by (job, node) (covey_node_under_pressure) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} takes no new VMs. See covey node inspect.
      - alert: CoveyVMsPending
        expr: max by (job) (covey_scheduler_queue_length) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: VMs wait for capacity. See covey vm explain.
      - alert: CoveyFailover
        expr: sum by (job) (increase(covey_failovers_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: VMs were restarted on other nodes. See covey events.
      - alert: CoveyReplicaStale
        expr: covey_vm_replica_age_seconds > 3 * covey_vm_replica_interval_seconds + 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The replica of {{ $labels.tenant }}/{{ $labels.vm }} is behind. See covey vm inspect.
      - alert: CoveyVMUnprotected
        expr: max by (job, tenant, vm) (covey_vm_unprotected) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The HA VM {{ $labels.tenant }}/{{ $labels.vm }} cannot fail over. See covey cluster status.
      - alert: CoveyBackupFailed
        expr: max by (job, tenant, vm) (covey_backup_failed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ $labels.tenant }}/{{ $labels.vm }} failed or is incomplete. See covey vm inspect.
      - alert: CoveyBackupOverdue
        expr: max by (job, tenant, vm) (covey_backup_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The scheduled backup of {{ $labels.tenant }}/{{ $labels.vm }} is overdue. See covey vm inspect.
      - alert: CoveyVolumeUnprotected
        expr: max by (job, tenant, volume) (covey_volume_unprotected) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The volume {{ $labels.tenant }}/{{ $labels.volume }} has no current replica. See covey cluster status.
      - alert: CoveyVolumeBackupOverdue
        expr: max by (job, tenant, volume) (covey_volume_backup_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No VM backs up the volume {{ $labels.tenant }}/{{ $labels.volume }}. See covey volume inspect.
      - alert: CoveyStackBackupFailed
        expr: max by (job, tenant, stack) (covey_stack_backup_failed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup of the stack {{ $labels.tenant }}/{{ $labels.stack }} failed or is incomplete. See covey stack ls.
      - alert: CoveyStackIncomplete
        expr: max by (job, tenant, stack) (covey_stack_incomplete) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The stack {{ $labels.tenant }}/{{ $labels.stack }} lacks a member or a volume. See covey stack ls.
      - alert: CoveyStackDrillFailed
        expr: max by (job, tenant, stack) (covey_stack_drill_failed) == 1
        labels: {severity: critical}
        annotations:
          summary: The last drill of the stack {{ $labels.tenant }}/{{ $labels.stack }} failed. See covey stack ls.
      - alert: CoveyStackDrillOverdue
        expr: max by (job, tenant, stack) (covey_stack_drill_overdue) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No drill of the stack {{ $labels.tenant }}/{{ $labels.stack }} has passed for two intervals. See covey stack ls.
      - alert: CoveyStackBackupOverdue
        expr: max by (job, tenant, stack) (covey_stack_backup_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The stack {{ $labels.tenant }}/{{ $labels.stack }} has had no backup for two intervals. See covey stack ls.
      - alert: CoveyQuotaAlmostUsed
        expr: max by (job, tenant, item) (covey_quota_usage / (covey_quota_limit > 0)) > 0.9
        for: 15m
        labels: {severity: info}
        annotations:
          summary: Tenant {{ $labels.tenant }} uses over 90% of its {{ $labels.item }} quota.
      - alert: CoveyTaskAttemptsLost
        expr: sum by (job) (increase(covey_task_attempts_total{outcome=~"lost|startFailed"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: Attempts of tasks are lost or do not start. See covey task ls.
      - alert: CoveyAPIErrors
        expr: >-
          sum by (job, instance) (rate(covey_rpc_calls_total{code=~"internalError|dataLoss|unavailable"}[5m]))
          / sum by (job, instance) (rate(covey_rpc_calls_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 5% of the API calls to {{ $labels.instance }} fail. See its log.
      - alert: CoveyCertificateExpiring
        expr: covey_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate {{ $labels.certificate }} of {{ $labels.instance }} expires within 30 days.
