# Three members of a cluster on one machine, to try it:
#
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml exec a sh -c 'echo hi > /srv/data/hello.txt'
#   docker compose -f docker/compose.yaml exec b cat /srv/data/hello.txt
#   docker compose -f docker/compose.yaml kill a      # b or c goes on within seconds
#   docker compose -f docker/compose.yaml exec b protofs cluster status /srv/data
#   docker compose -f docker/compose.yaml up --detach # a comes back, and follows
#
# Each member answers a Prometheus at port 9100; grafana.json is a board for it.
#
# member.sh was tried without containers. This file was not tried with a container engine yet.

x-member: &member
  build:
    context: ..
    dockerfile: docker/Dockerfile
  image: protofs
  devices: [/dev/fuse]
  cap_add: [SYS_ADMIN]
  security_opt: ["apparmor=unconfined"]
  stop_grace_period: 5m

services:
  a:
    <<: *member
    entrypoint: [/usr/local/bin/member.sh, "a:7420", first, b, c]
    volumes: ["a:/var/lib/protofs", "words:/run/words", "./member.sh:/usr/local/bin/member.sh:ro"]
  b:
    <<: *member
    entrypoint: [/usr/local/bin/member.sh, "b:7420", b]
    volumes: ["b:/var/lib/protofs", "words:/run/words", "./member.sh:/usr/local/bin/member.sh:ro"]
  c:
    <<: *member
    entrypoint: [/usr/local/bin/member.sh, "c:7420", c]
    volumes: ["c:/var/lib/protofs", "words:/run/words", "./member.sh:/usr/local/bin/member.sh:ro"]

volumes:
  a:
  b:
  c:
  words:
