# For promtool test rules. Everything is healthy for an hour, and then everything is wrong.
rule_files: [covey-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: covey_node_up{job="covey",instance="a",node="b"}
        values: 1x60 0x60
      - series: up{job="covey",instance="a"}
        values: 1x60 0x60
      - series: covey_store_up{job="covey",instance="a"}
        values: 1x60 0x60
      - series: covey_etcd_member_up{job="covey",instance="a",member="m"}
        values: 1x60 0x60
      - series: covey_store_request_duration_seconds_bucket{job="covey",instance="a",operation="transaction",le="1"}
        values: 0+10x60 600x60
      - series: covey_store_request_duration_seconds_bucket{job="covey",instance="a",operation="transaction",le="5"}
        values: 0+10x121
      - series: covey_store_request_duration_seconds_bucket{job="covey",instance="a",operation="transaction",le="+Inf"}
        values: 0+10x121
      - series: covey_daemon_problem{job="covey",instance="a",condition="StoreWritable"}
        values: _x61 1x60
      - series: covey_node_under_pressure{job="covey",instance="a",node="b"}
        values: 0x60 1x60
      - series: covey_scheduler_queue_length{job="covey",instance="a"}
        values: 0x60 2x60
      - series: covey_failovers_total{job="covey",instance="a"}
        values: 0x60 0+1x60
      - series: covey_vm_replica_age_seconds{job="covey",instance="a",vm="db"}
        values: 90x60 90+60x60
      - series: covey_vm_replica_interval_seconds{job="covey",instance="a",vm="db"}
        values: 60x121
      - series: covey_vm_unprotected{job="covey",instance="a",tenant="default",vm="db"}
        values: 0x60 1x60
      - series: covey_backup_failed{job="covey",instance="a",tenant="default",vm="db"}
        values: 0x60 1x60
      - series: covey_stack_backup_failed{job="covey",instance="a",tenant="default",stack="shop"}
        values: 0x60 1x60
      - series: covey_stack_incomplete{job="covey",instance="a",tenant="default",stack="shop"}
        values: 0x60 1x60
      - series: covey_stack_drill_failed{job="covey",instance="a",tenant="default",stack="shop"}
        values: 0x60 1x60
      - series: covey_stack_drill_overdue{job="covey",instance="a",tenant="default",stack="shop"}
        values: 0x60 1x60
      - series: covey_stack_backup_overdue{job="covey",instance="a",tenant="default",stack="shop"}
        values: 0x60 1x60
      - series: covey_backup_overdue{job="covey",instance="a",tenant="default",vm="db"}
        values: 0x60 1x60
      - series: covey_volume_unprotected{job="covey",instance="a",tenant="default",volume="data"}
        values: 0x60 1x60
      - series: covey_volume_backup_overdue{job="covey",instance="a",tenant="default",volume="data"}
        values: 0x60 1x60
      - series: covey_quota_usage{job="covey",instance="a",item="vms"}
        values: 9x60 10x60
      - series: covey_quota_limit{job="covey",instance="a",item="vms"}
        values: 10x121
      - series: covey_task_attempts_total{job="covey",instance="a",outcome="lost"}
        values: 0x60 0+1x60
      - series: covey_rpc_calls_total{job="covey",instance="a",code="ok"}
        values: 0+10x121
      - series: covey_rpc_calls_total{job="covey",instance="a",code="unavailable"}
        values: 0x60 0+1x60
      - series: covey_certificate_expiry_timestamp_seconds{job="covey",instance="a",certificate="node"}
        values: 7776000x60 86400x60
    promql_expr_test:
      - expr: ALERTS
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="CoveyNodeDown"}', value: 1}
          - {labels: '{alertname="CoveyScrapeFailing"}', value: 1}
          - {labels: '{alertname="CoveyStoreUnavailable"}', value: 1}
          - {labels: '{alertname="CoveyEtcdMemberDown"}', value: 1}
          - {labels: '{alertname="CoveyStoreSlow"}', value: 1}
          - {labels: '{alertname="CoveyDaemonProblem"}', value: 1}
          - {labels: '{alertname="CoveyNodeUnderPressure"}', value: 1}
          - {labels: '{alertname="CoveyVMsPending"}', value: 1}
          - {labels: '{alertname="CoveyFailover"}', value: 1}
          - {labels: '{alertname="CoveyReplicaStale"}', value: 1}
          - {labels: '{alertname="CoveyVMUnprotected"}', value: 1}
          - {labels: '{alertname="CoveyBackupFailed"}', value: 1}
          - {labels: '{alertname="CoveyBackupOverdue"}', value: 1}
          - {labels: '{alertname="CoveyVolumeUnprotected"}', value: 1}
          - {labels: '{alertname="CoveyVolumeBackupOverdue"}', value: 1}
          - {labels: '{alertname="CoveyStackBackupFailed"}', value: 1}
          - {labels: '{alertname="CoveyStackIncomplete"}', value: 1}
          - {labels: '{alertname="CoveyStackDrillFailed"}', value: 1}
          - {labels: '{alertname="CoveyStackDrillOverdue"}', value: 1}
          - {labels: '{alertname="CoveyStackBackupOverdue"}', value: 1}
          - {labels: '{alertname="CoveyQuotaAlmostUsed"}', value: 1}
          - {labels: '{alertname="CoveyTaskAttemptsLost"}', value: 1}
          - {labels: '{alertname="CoveyAPIErrors"}', value: 1}
          - {labels: '{alertname="CoveyCertificateExpiring"}', value: 1}
