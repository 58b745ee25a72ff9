# /etc/prometheus/alertmanager.yml; see docs/production.md.
# These routes drop most of Prometheus' alerts. They need the nodes to report here, through a channel named "pager".
route:
  receiver: pager
  # A pager opens one incident for each group. With "news", each further problem of a failing job has its own.
  group_by: [cluster, alertname, job_name, name, news]
  group_wait: 30s
  group_interval: 1m
  repeat_interval: 12h
  routes:
    # Each of these pairs describes one event.
    - matchers: ['alertname =~ "SaltpeterNoLeader|SaltpeterNodeHasNoLeader"']
      group_by: [cluster]
    - matchers: ['alertname =~ "SaltpeterNodeDoesNotAnswer|SaltpeterNodeStopped"']
      group_by: [cluster, name]
    # Whatever has cost the reserve has an alert of its own. A removed node has SaltpeterTooFewVoters.
    - matchers: ['alertname = SaltpeterCannotLoseANode']
      receiver: nobody
    - matchers: ['alertname = SaltpeterJobFailed', 'known = true']
      receiver: nobody
    # Prometheus pages only for what the nodes can't report. Only its alerts have a severity.
    - matchers: ['alertname = SaltpeterNoRecentSuccess']
    - matchers: ['alertname = SaltpeterNobodyIsTold', 'channel = pager']
    - matchers: ['alertname =~ "Saltpeter.*"', 'severity != ""']
      receiver: nobody

inhibit_rules:
  # The leader has already reported the node that is cut off.
  - source_matchers: ['alertname = SaltpeterNodeDoesNotAnswer']
    target_matchers: ['alertname = SaltpeterNodeHasNoLeader']
    equal: [cluster, name]
  # Without a leader, no job succeeds. A job's limit may name no cluster.
  - source_matchers: ['alertname = SaltpeterNoLeader']
    target_matchers: ['alertname = SaltpeterNoRecentSuccess']
    equal: [cluster]
  - source_matchers: ['alertname = SaltpeterNoLeader']
    target_matchers: ['alertname = SaltpeterNoRecentSuccess', 'cluster = ""']

receivers:
  - name: nobody
  - name: pager
    webhook_configs:
      - url: http://hooks.example.org/pager
