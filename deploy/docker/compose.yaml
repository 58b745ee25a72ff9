# Three nodes with simulated machines. From a checkout, also with podman-compose:
#   docker compose -f deploy/docker/compose.yaml up -d --build
#   docker compose -f deploy/docker/compose.yaml exec n1 spctl cluster status
#   docker compose -f deploy/docker/compose.yaml exec n1 spctl start hello --follow
#   docker compose -f deploy/docker/compose.yaml kill n1        n2 or n3 becomes the leader within about a second
# API: http://127.0.0.1:8881/api/v1/status, 8882 and 8883 for the others
name: saltpeter
x-image: &image
  image: saltpeter
  build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
x-node: &node
  <<: *image
  restart: unless-stopped
  stop_grace_period: 60s
  environment: &environment
    SALTPETER_JOIN: n1,n2,n3
    SALTPETER_KEY_FILE: /shared/key
    SALTPETER_API: "true"
services:
  # Generates the nodes' shared key, unless it exists.
  key:
    <<: *image
    entrypoint: [sh, -c, "umask 077; test -s /shared/key || spctl keygen > /shared/key"]
    volumes: ["shared:/shared"]
  n1:
    <<: *node
    hostname: n1
    environment: {<<: *environment, SALTPETER_NAME: n1, SALTPETER_ADVERTISE: n1}
    depends_on: {key: {condition: service_completed_successfully}}
    volumes: ["./config:/etc/saltpeter:ro", "shared:/shared:ro", "n1:/var/lib/saltpeter", "socket:/run/saltpeter"]
    ports: ["127.0.0.1:8881:8888"]
  n2:
    <<: *node
    hostname: n2
    environment: {<<: *environment, SALTPETER_NAME: n2, SALTPETER_ADVERTISE: n2}
    depends_on: {key: {condition: service_completed_successfully}}
    volumes: ["./config:/etc/saltpeter:ro", "shared:/shared:ro", "n2:/var/lib/saltpeter"]
    ports: ["127.0.0.1:8882:8888"]
  n3:
    <<: *node
    hostname: n3
    environment: {<<: *environment, SALTPETER_NAME: n3, SALTPETER_ADVERTISE: n3}
    depends_on: {key: {condition: service_completed_successfully}}
    volumes: ["./config:/etc/saltpeter:ro", "shared:/shared:ro", "n3:/var/lib/saltpeter"]
    ports: ["127.0.0.1:8883:8888"]
  # Creates the cluster through the socket of n1. A second `up` changes nothing.
  init:
    <<: *image
    entrypoint: [sh, -c, "until spctl cluster init; do sleep 1; done"]
    environment: {SPCTL_ADDR: "unix:///run/saltpeter/admin.sock"}
    depends_on: [n1]
    volumes: ["socket:/run/saltpeter"]
volumes: {shared: , socket: , n1: , n2: , n3: }
