# What to alert on: see docs/monitoring.md. With several clusters, give each one's targets a label "cluster".
groups:
  - name: saltpeter
    rules:
      # The nodes whose answer counts: the leader, or all nodes while there is none.
      - record: saltpeter:deciding_node
        expr: >
          saltpeter_cluster_leading == 1
          or (saltpeter_cluster_leading unless on (job, cluster) saltpeter_cluster_leading == 1)
      - alert: SaltpeterNoLeader  # the value is 0 only if every scrape has worked
        expr: >
          (count by (job, cluster) (up{job=~"saltpeter.*"} == 0)
          unless on (job, cluster) saltpeter_cluster_leading == 1)
          or sum by (job, cluster) (saltpeter_cluster_leading) < 1
          or (count by (job, cluster) (up{job=~"saltpeter.*"}) unless on (job, cluster) saltpeter_cluster_leading)
          or (absent(saltpeter_cluster_leading) unless on () up{job=~"saltpeter.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if eq $value 0.0 }}The cluster has no leader, so no job starts{{ else -}}
            Prometheus reaches no leader: nodes are down, or their scrapes fail; see spctl cluster status{{ end }}
      - alert: SaltpeterNodeDown
        expr: up{job=~"saltpeter.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} does not answer
      - alert: SaltpeterNoReserve
        expr: min by (job, cluster) (saltpeter_cluster_can_lose) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The loss of one more node would stop jobs; see spctl cluster health
      - alert: SaltpeterDiskLow  # on a nearly full disk, output and results wait on the machines
        expr: saltpeter_disk_free_bytes / saltpeter_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of node {{ $labels.instance }} is over 90 % full
      - alert: SaltpeterClockOff  # at 5 s the node can't lead; if no majority agrees on the time, starts can stop
        expr: abs(saltpeter_clock_offset_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of node {{ $labels.instance }} is off by over a second
      # Nodes of older versions lack saltpeter_job_failing, so their last run decides.
      - alert: SaltpeterJobFailed  # spctl jobs --failing lists the job
        expr: >
          max by (job, cluster, job_name, known) (
            (saltpeter_job_failing == 1 or (saltpeter_job_last_run_ok == 0 unless on (instance) saltpeter_job_failing))
            and on (instance) saltpeter:deciding_node
          )
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.job_name }} is failing
      - record: saltpeter:job_success_age_seconds
        expr: time() - max by (cluster, job_name) (saltpeter_job_last_success_timestamp_seconds)
      - record: saltpeter:job_exists
        expr: group by (cluster, job_name) (saltpeter_job_skipped_ticks_total or saltpeter:job_success_age_seconds)
      # This alert covers the jobs for which your own rules file records a limit:
      #   - record: saltpeter:job_success_max_age_seconds
      #     expr: 26 * 3600
      #     labels: {job_name: backup}    # and cluster, unless the limit is for every cluster that has the job
      - alert: SaltpeterNoRecentSuccess  # also if the job is paused, skipped, hanging or gone
        expr: >
          saltpeter:job_success_age_seconds > on (cluster, job_name) saltpeter:job_success_max_age_seconds
          or saltpeter:job_success_age_seconds
            > on (job_name) group_left saltpeter:job_success_max_age_seconds{cluster=""}
          or max by (cluster, job_name) (
            (saltpeter:job_success_max_age_seconds{cluster=""} unless on (job_name) saltpeter:job_exists)
            or (saltpeter:job_success_max_age_seconds{cluster!=""} unless on (cluster, job_name) saltpeter:job_exists)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.job_name }} has not succeeded recently
      - alert: SaltpeterMissed  # nobody could start a job in time, and it hasn't run since
        expr: >
          max by (job, cluster) (
            (
              saltpeter_job_open_problems{kind="missed"}
              or (saltpeter_missed_ticks_24h > 0 unless on (instance) saltpeter_job_failing)
            )
            and on (instance) saltpeter:deciding_node
          )
        labels: {severity: warning}
        annotations:
          summary: A job has missed a start; see spctl jobs --failing
      - alert: SaltpeterLate
        expr: max by (cluster) (saltpeter_firing_lag_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Jobs start late; check the leader's processor and disk
      - alert: SaltpeterConfigInvalid
        expr: max by (cluster) (saltpeter_config_errors) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The configuration files have errors, so their changes are not active
      - alert: SaltpeterCertificate
        expr: saltpeter_api_certificate_warnings > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ $labels.instance }} expires soon, or can't be used
      - alert: SaltpeterSaltMasterFails
        expr: min by (cluster, master) (saltpeter_saltclient_master_working) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Salt master {{ $labels.master }} does not work; see spctl doctor
      - alert: SaltpeterNobodyIsTold
        expr: min by (cluster, channel) (saltpeter_channel_working) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Notifications to {{ $labels.channel }} fail; see spctl notify
      - alert: SaltpeterDocumentsLate
        expr: max by (cluster, reader) (saltpeter_reader_behind_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Search server {{ $labels.reader }} is behind; see spctl status
