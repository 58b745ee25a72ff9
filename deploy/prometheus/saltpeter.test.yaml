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
        exp_alerts:
          - exp_labels: {job: saltpeter, severity: critical}
            exp_annotations: {summary: "Prometheus reaches no leader: nodes are down, or their scrapes fail; see spctl cluster status"}
  - name: nodes answer, and none leads
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="a"}', values: '0x20'}
      - {series: 'saltpeter_cluster_leading{job="saltpeter", instance="b"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterNoLeader
        exp_alerts:
          - exp_labels: {job: saltpeter, severity: critical}
            exp_annotations: {summary: "The cluster has no leader, so no job starts"}
  - name: a node answers, but can't replace another
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_can_lose{job="saltpeter", instance="a"}', values: '1 1 0x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: SaltpeterNoReserve
        exp_alerts:
          - exp_labels: {job: saltpeter, severity: warning}
            exp_annotations: {summary: "The loss of one more node would stop jobs; see spctl cluster health"}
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
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: "The disk of node a is over 90 % full"}
      - eval_time: 6m
        alertname: SaltpeterClockOff
        exp_alerts:
          - exp_labels: {instance: b, severity: warning}
            exp_annotations: {summary: "The clock of node b is off by over a second"}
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
        exp_alerts:
          - exp_labels: {job_name: old, severity: warning}
            exp_annotations: {summary: "Job old has not succeeded recently"}
  - name: a failing job has one alert before, during and after a change of leader
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{instance="a"}', values: '1x5 0x14'}
      - {series: 'saltpeter_cluster_leading{instance="b"}', values: '0x9 1x10'}
      - {series: 'saltpeter_job_failing{instance="a", job_name="backup", known="false"}', values: '1x20'}
      - {series: 'saltpeter_job_failing{instance="b", job_name="backup", known="false"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 1m
        alertname: SaltpeterJobFailed
        exp_alerts:
          - exp_labels: {job_name: backup, known: "false", severity: warning}
            exp_annotations: {summary: "Job backup is failing"}
      - eval_time: 4m
        alertname: SaltpeterJobFailed
        exp_alerts:
          - exp_labels: {job_name: backup, known: "false", severity: warning}
            exp_annotations: {summary: "Job backup is failing"}
      - eval_time: 9m
        alertname: SaltpeterJobFailed
        exp_alerts:
          - exp_labels: {job_name: backup, known: "false", severity: warning}
            exp_annotations: {summary: "Job backup is failing"}
  - name: a killed run, and the stale answer of a node that is cut off, raise no alert
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{instance="a"}', values: '1x20'}
      - {series: 'saltpeter_cluster_leading{instance="b"}', values: '0x20'}
      - {series: 'saltpeter_job_last_run_ok{instance="a", job_name="backup"}', values: '0x20'}
      - {series: 'saltpeter_job_failing{instance="a", job_name="backup", known="false"}', values: '0x20'}
      - {series: 'saltpeter_job_failing{instance="b", job_name="backup", known="false"}', values: '1x20'}
      - {series: 'saltpeter_missed_ticks_24h{instance="a"}', values: '3x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterJobFailed
        exp_alerts: []
      - eval_time: 5m
        alertname: SaltpeterMissed
        exp_alerts: []
  - name: an older leader reports its last runs
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{instance="a"}', values: '1x20'}
      - {series: 'saltpeter_job_last_run_ok{instance="a", job_name="backup"}', values: '0x20'}
      - {series: 'saltpeter_missed_ticks_24h{instance="a"}', values: '3x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterJobFailed
        exp_alerts:
          - exp_labels: {job_name: backup, severity: warning}
            exp_annotations: {summary: "Job backup is failing"}
      - eval_time: 5m
        alertname: SaltpeterMissed
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A job has missed a start; see spctl jobs --failing"}
  - name: each cluster has its own alerts
    interval: 30s
    input_series:
      - {series: 'saltpeter_cluster_leading{cluster="staging", instance="s"}', values: '1x20'}
      - {series: 'saltpeter_cluster_leading{cluster="prod", instance="p"}', values: '0x20'}
      - {series: 'up{job="saltpeter", cluster="lab", instance="l"}', values: '0x20'}
      - {series: 'saltpeter_job_failing{cluster="staging", instance="s", job_name="x", known="true"}', values: '1x20'}
      - {series: 'saltpeter_job_failing{cluster="prod", instance="p", job_name="x", known="false"}', values: '1x20'}
      - {series: 'saltpeter_job_open_problems{cluster="prod", instance="p", job_name="x", kind="missed"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: SaltpeterNoLeader
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations: {summary: "The cluster has no leader, so no job starts"}
          - exp_labels: {cluster: lab, job: saltpeter, severity: critical}
            exp_annotations: {summary: "Prometheus reaches no leader: nodes are down, or their scrapes fail; see spctl cluster status"}
      - eval_time: 5m
        alertname: SaltpeterJobFailed
        exp_alerts:
          - exp_labels: {cluster: staging, job_name: x, known: "true", severity: warning}
            exp_annotations: {summary: "Job x is failing"}
          - exp_labels: {cluster: prod, job_name: x, known: "false", severity: warning}
            exp_annotations: {summary: "Job x is failing"}
      - eval_time: 5m
        alertname: SaltpeterMissed
        exp_alerts:
          - exp_labels: {cluster: prod, severity: warning}
            exp_annotations: {summary: "A job has missed a start; see spctl jobs --failing"}
  - name: a job with a limit has vanished from one cluster, and another has yet to run
    interval: 30s
    input_series:
      - {series: 'saltpeter_job_last_success_timestamp_seconds{cluster="prod", job_name="gone"}', values: '0 0 stale'}
      - {series: 'saltpeter_job_last_success_timestamp_seconds{cluster="staging", job_name="gone"}', values: '0+30x60'}
      - {series: 'saltpeter:job_success_max_age_seconds{cluster="prod", job_name="gone"}', values: '300x60'}
      - {series: 'saltpeter_job_skipped_ticks_total{cluster="prod", job_name="new"}', values: '0x60'}
      - {series: 'saltpeter:job_success_max_age_seconds{job_name="new"}', values: '300x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: SaltpeterNoRecentSuccess
        exp_alerts:
          - exp_labels: {cluster: prod, job_name: gone, severity: warning}
            exp_annotations: {summary: "Job gone has not succeeded recently"}
