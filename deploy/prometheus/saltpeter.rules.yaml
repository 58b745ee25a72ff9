# What to alert on: see docs/monitoring.md.
groups:
  - name: saltpeter
    rules:
      - alert: SaltpeterNoLeader            # nothing starts; running commands go on
        expr: (sum(saltpeter_cluster_leading) or vector(0)) < 1  # also when no node answers at all
        for: 1m
      - alert: SaltpeterNodeDown            # the next one that fails may stop the cluster
        expr: up{job="saltpeter"} == 0
        for: 5m
      - alert: SaltpeterDiskLow             # on a nearly full disk, output and results wait on the machines
        expr: saltpeter_disk_free_bytes / saltpeter_disk_size_bytes < 0.1
        for: 5m
      - alert: SaltpeterClockOff            # at 5 s the node can't lead; if no majority agrees on the time, starts can stop
        expr: abs(saltpeter_clock_offset_seconds) > 1
        for: 5m
      - alert: SaltpeterJobFailed
        expr: saltpeter_job_last_run_ok == 0 and on (instance) saltpeter_cluster_leading == 1
      # This alert covers the jobs for which your own rules file records a limit:
      #   - record: saltpeter:job_success_max_age_seconds
      #     expr: 26 * 3600
      #     labels: {job_name: backup}
      - alert: SaltpeterNoRecentSuccess     # also if the job is paused, skipped or hanging
        expr: >
          time() - max by (job_name) (saltpeter_job_last_success_timestamp_seconds)
          > on (job_name) saltpeter:job_success_max_age_seconds
        for: 5m
      - alert: SaltpeterMissed              # jobs were due, and nobody could start them in time
        expr: saltpeter_missed_ticks_24h > 0 and on (instance) saltpeter_cluster_leading == 1
      - alert: SaltpeterLate                # starts come late: the leader's CPU or disk is too slow
        expr: max(saltpeter_firing_lag_seconds) > 1
        for: 10m
      - alert: SaltpeterConfigInvalid       # changes to the files are not active
        expr: max(saltpeter_config_errors) > 0
        for: 10m
      - alert: SaltpeterCertificate         # the API's certificate expires soon, or can't be used
        expr: saltpeter_api_certificate_warnings > 0
        for: 10m
      - alert: SaltpeterSaltMasterFails
        expr: min by (master) (saltpeter_saltclient_master_working) == 0
        for: 5m
      - alert: SaltpeterNobodyIsTold        # a notification channel fails: spctl notify says why
        expr: min by (channel) (saltpeter_channel_working) == 0
        for: 5m
      - alert: SaltpeterDocumentsLate       # a search server is behind: spctl status says why
        expr: max by (reader) (saltpeter_reader_behind_seconds) > 300
        for: 5m
