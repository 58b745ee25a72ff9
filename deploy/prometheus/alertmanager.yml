# /etc/prometheus/alertmanager.yml; see docs/production.md.
route:
  receiver: pager
  # Both Saltpeter and Prometheus report a failing job. These labels put the two alerts into one group.
  group_by: [cluster, alertname, job_name]
  group_wait: 30s
  group_interval: 1m
  repeat_interval: 12h

receivers:
  - name: pager
    webhook_configs:
      - url: http://hooks.example.org/pager
