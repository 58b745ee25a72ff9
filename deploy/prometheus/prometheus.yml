# /etc/prometheus/prometheus.yml; see docs/production.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [saltpeter.rules.yaml]

alerting:
  alertmanagers:
    - static_configs:
        - targets: ['localhost:9093']

scrape_configs:
  # Each node has its own metrics, so don't scrape the balancer. The rules expect a name that begins with "saltpeter".
  - job_name: saltpeter
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/saltpeter-ca.pem
      server_name: saltpeter.example.org
    authorization:
      credentials_file: /etc/prometheus/saltpeter.token
    static_configs:
      - targets: ['10.0.1.11:8888', '10.0.1.12:8888', '10.0.1.13:8888']
        labels:
          cluster: production # the setting cluster_name
