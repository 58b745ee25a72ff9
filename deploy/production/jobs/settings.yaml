# The cluster's settings and notification channels. The files that they name must exist on every node.
saltpeter_config:
  cluster_name: production
  public_url: https://saltpeter.example.org
  api_ws: true
  api_tls_cert: /etc/saltpeter-tls/server.pem
  api_tls_key: /etc/saltpeter-tls/server.pem
  notify: [chat, pager]

saltpeter_notify:
  chat:
    webhook_file: /etc/saltpeter-chat-url
  pager:
    alertmanager: http://10.0.1.20:9093
