# compose.yaml without etcd and S3: three members that elect their leader themselves, and PostgreSQL on that leader.
#
#   sudo mkdir -p /run/protofs-compose/{a,b,c}
#   docker compose -f docker/compose.plain.yaml up --build --detach
#
# docs/guide/containers.md explains both files.

x-build: &build
  context: ..
  dockerfile: docker/Dockerfile
  target: protofs
  args:
    BASE: ${BASE:-debian:bookworm-slim}

x-member: &member
  build: *build
  command:
    - cluster
    - start
    - /var/lib/protofs/store
    - /srv/data
    - --peers=a:7420,b:7420,c:7420
    - --listen=*:7420
    - --secret-file=/run/secrets/secret
    - --recover=${PROTOFS_RECOVER:-}
    - -o
    - allow_other,http=*:9100,http_public
  depends_on:
    setup: {condition: service_completed_successfully}
  devices: [/dev/fuse]
  cap_add: [SYS_ADMIN]
  security_opt: ["apparmor=unconfined"]
  read_only: true
  restart: unless-stopped
  stop_grace_period: 5m
  healthcheck:
    test: [CMD, healthy.sh]
    interval: 5s
    start_period: 5m

x-app: &app
  build:
    <<: *build
    target: postgres
  command: [run, --stop-signal=INT, /srv/data, --, postgres.sh, /srv/data/postgres]
  environment:  # for psql
    PGHOST: app-a,app-b,app-c
    PGUSER: postgres
    PGPASSFILE: /run/secrets/pgpass
    PGCONNECT_TIMEOUT: "5"
  restart: unless-stopped
  stop_grace_period: 1m

# A member and its application share a directory of the host, through which the mount propagates.
services:
  setup:
    build: *build
    entrypoint: [setup.sh]
    volumes: ["member-secrets:/secrets/member", "app-secrets:/secrets/app"]
  a:
    <<: *member
    volumes:
      - plain-store-a:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - ${MOUNTS:-/run/protofs-compose}/a:/srv:rshared
  b:
    <<: *member
    volumes:
      - plain-store-b:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - ${MOUNTS:-/run/protofs-compose}/b:/srv:rshared
  c:
    <<: *member
    volumes:
      - plain-store-c:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - ${MOUNTS:-/run/protofs-compose}/c:/srv:rshared
  app-a:
    <<: *app
    depends_on:
      a: {condition: service_healthy}
    volumes: ["app-secrets:/run/secrets:ro", "${MOUNTS:-/run/protofs-compose}/a:/srv:rslave"]
  app-b:
    <<: *app
    depends_on:
      b: {condition: service_healthy}
    volumes: ["app-secrets:/run/secrets:ro", "${MOUNTS:-/run/protofs-compose}/b:/srv:rslave"]
  app-c:
    <<: *app
    depends_on:
      c: {condition: service_healthy}
    volumes: ["app-secrets:/run/secrets:ro", "${MOUNTS:-/run/protofs-compose}/c:/srv:rslave"]

volumes:
  plain-store-a:
  plain-store-b:
  plain-store-c:
  member-secrets:
  app-secrets:
