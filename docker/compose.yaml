# Three members of a cluster on one machine, to try it:
#
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml exec a sh -c 'echo hi > /srv/data/hello.txt'
#   docker compose -f docker/compose.yaml exec b cat /srv/data/hello.txt
#   docker compose -f docker/compose.yaml kill a      # b or c takes over within seconds
#   docker compose -f docker/compose.yaml exec b protofs cluster status /srv/data
#   docker compose -f docker/compose.yaml up --detach # a comes back, and follows
#
# Each member serves Prometheus metrics on port 9100; grafana.json is a dashboard for them.
#
# e2e.containers runs the scripts in network namespaces. This file was not tried with a container engine yet.

x-member: &member
  build:
    context: ..
    dockerfile: docker/Dockerfile
  image: protofs
  devices: [/dev/fuse]
  cap_add: [SYS_ADMIN]
  security_opt: ["apparmor=unconfined"]
  stop_grace_period: 5m
  healthcheck:
    test: [CMD, /scripts/healthy.sh]
    interval: 5s
    start_period: 1m

services:
  a:
    <<: *member
    entrypoint: [/scripts/member.sh, "a:7420", first, b, c]
    volumes: ["store-a:/var/lib/protofs", "words:/run/words", ".:/scripts:ro"]
  b:
    <<: *member
    entrypoint: [/scripts/member.sh, "b:7420", b]
    volumes: ["store-b:/var/lib/protofs", "words:/run/words", ".:/scripts:ro"]
  c:
    <<: *member
    entrypoint: [/scripts/member.sh, "c:7420", c]
    volumes: ["store-c:/var/lib/protofs", "words:/run/words", ".:/scripts:ro"]

volumes:
  store-a:
  store-b:
  store-c:
  words:
