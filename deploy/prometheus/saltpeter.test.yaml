# promtool test rules deploy/prometheus/saltpeter.test.yaml
rule_files: [saltpeter.rules.yaml]
evaluation_interval: 30s
tests:
  - name: every node is dead
    interval: 30s
    input_series:
      - {series: 'up{job="saltpeter", instance="a"}', values: '0x20'}
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="a"}', values: '1 1 stale'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterNoLeader
        exp_alerts: [{}]
  - name: nodes answer, and none leads
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="a"}', values: '0x20'}
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="b"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterNoLeader
        exp_alerts: [{}]
  - name: one leads
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="a"}', values: '0x20'}
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="b"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterNoLeader
        exp_alerts: []
  - name: one disk is low and one clock is behind
    interval: 30s
    input_series:
      - {series: 'saltpeter_disk_free_bytes{instance="a"}', values: '9x20'}
      - {series: 'saltpeter_disk_free_bytes{instance="b"}', values: '11x20'}
      - {series: 'saltpeter_disk_size_bytes{instance="a"}', values: '100x20'}
      - {series: 'saltpeter_disk_size_bytes{instance="b"}', values: '100x20'}
      - {series: 'saltpeter_clock_offset_seconds{instance="a"}', values: '0.5x20'}
      - {series: 'saltpeter_clock_offset_seconds{instance="b"}', values: '-2x20'}
    alert_rule_test:
      - eval_time: 6m
        alertname: SaltpeterDiskLow
        exp_alerts: [{exp_labels: {instance: a}}]
      - eval_time: 6m
        alertname: SaltpeterClockOff
        exp_alerts: [{exp_labels: {instance: b}}]
  - name: one job's last success is too old, and one node is behind on another job
    interval: 30s
    input_series:
      - {series: 'saltpeter_job_last_success_timestamp_seconds{job_name="old", instance="a"}', values: '0x40'}
      - {series: 'saltpeter_job_last_success_timestamp_seconds{job_name="fresh", instance="a"}', values: '0+30x40'}
      - {series: 'saltpeter_job_last_success_timestamp_seconds{job_name="fresh", instance="b"}', values: '0x40'}
      - {series: 'saltpeter_job_last_success_timestamp_seconds{job_name="unlimited", instance="a"}', values: '0x40'}
      - {series: 'saltpeter:job_success_max_age_seconds{job_name="old"}', values: '300x40'}
      - {series: 'saltpeter:job_success_max_age_seconds{job_name="fresh"}', values: '300x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: SaltpeterNoRecentSuccess
        exp_alerts: [{exp_labels: {job_name: old}}]
