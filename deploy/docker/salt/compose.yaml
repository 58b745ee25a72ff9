# A Salt master with a Saltpeter node, and two minions that run the sample jobs. Their keys are accepted automatically.
# From a checkout, also with podman-compose:
#   docker compose -f deploy/docker/salt/compose.yaml up -d --build
#   docker compose -f deploy/docker/salt/compose.yaml exec master spctl doctor web1 web2
#   docker compose -f deploy/docker/salt/compose.yaml exec master spctl start hello --follow
# API: http://127.0.0.1:8888/api/v1/status
name: saltpeter-salt
x-image: &image
  image: saltpeter-salt
  build: {context: ../../.., dockerfile: deploy/docker/salt/Dockerfile}
  init: true
services:
  master:
    <<: *image
    command: [master]
    hostname: master
    environment: {SALTPETER_API: "true", SALTPETER_ADVERTISE: master}
    volumes: ["./jobs:/etc/saltpeter:ro", "data:/var/lib/saltpeter"]
    ports: ["127.0.0.1:8888:8888"]
  web1: &minion
    <<: *image
    command: [minion]
    hostname: web1
    depends_on: [master]
  web2:
    <<: *minion
    hostname: web2
volumes: {data: }
