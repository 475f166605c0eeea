# Three members of a cluster, etcd, an S3 server, and PostgreSQL on the member that leads:
#
#   sudo mkdir -p /run/protofs-compose/{a,b,c}
#   docker compose -f docker/compose.yaml up --build --detach
#   docker compose -f docker/compose.yaml exec app-b sh -c 'until pg_isready -q; do sleep 1; done'
#   docker compose -f docker/compose.yaml exec app-b psql -c 'select 1'
#   docker compose -f docker/compose.yaml exec b protofs cluster status /srv/data
#   docker compose -f docker/compose.yaml kill a       # b or c takes over, with PostgreSQL
#   docker compose -f docker/compose.yaml up --detach  # a comes back, and follows
#
# docs/guide/containers.md explains this file. compose.plain.yaml does without etcd and S3.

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
    - --etcd=https://etcd:2379
    - --etcd-cacert=/run/secrets/etcd-ca.pem
    - --etcd-cert=/run/secrets/etcd-client.pem
    - --etcd-key=/run/secrets/etcd-client.key
    - --cloud=s3://protofs/cluster
    - --endpoint=http://s3:7480
    - --credentials=/run/s3/credentials
    - -o
    - allow_other,http=*:9100,http_public,stop_timeout=4min
  environment:
    PROTOFS_S3_ALLOW_HTTP: "1"  # only within the network of this file
  depends_on:
    setup: {condition: service_completed_successfully}
    etcd: {condition: service_started}
    s3: {condition: service_started}
  devices: [/dev/fuse]
  cap_add: [SYS_ADMIN]
  security_opt: ["apparmor=unconfined"]
  read_only: true
  restart: unless-stopped
  stop_grace_period: 5m  # stop_timeout for the upload, and a minute to stop the application and hand over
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
    volumes: ["member-secrets:/secrets/member", "app-secrets:/secrets/app", "etcd-secrets:/secrets/etcd"]
  etcd:
    build:
      <<: *build
      dockerfile: docker/servers.Dockerfile
      target: etcd
    command:
      - --data-dir=/var/lib/etcd/data
      - --listen-client-urls=https://0.0.0.0:2379
      - --advertise-client-urls=https://etcd:2379
      - --cert-file=/run/secrets/server.pem
      - --key-file=/run/secrets/server.key
      - --trusted-ca-file=/run/secrets/ca.pem
      - --client-cert-auth
      - --auto-compaction-retention=1h
    depends_on:
      setup: {condition: service_completed_successfully}
    volumes: ["etcd:/var/lib/etcd", "etcd-secrets:/run/secrets:ro"]
    restart: unless-stopped
    healthcheck:
      test: [CMD, curl, -fsS, --cacert, /run/secrets/ca.pem, --cert, /run/secrets/server.pem, --key, /run/secrets/server.key,
             "https://127.0.0.1:2379/health"]
      interval: 5s
      start_period: 1m
  s3:
    build:
      <<: *build
      dockerfile: docker/servers.Dockerfile
      target: s3
    command: [protofs, /run/s3/credentials]
    volumes: ["s3:/var/lib/s3", "s3-credentials:/run/s3"]
    restart: unless-stopped
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, curl, -fsS, "http://127.0.0.1:7480/"]
      interval: 5s
      start_period: 5m
  a:
    <<: *member
    volumes:
      - store-a:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - s3-credentials:/run/s3:ro
      - ${MOUNTS:-/run/protofs-compose}/a:/srv:rshared
  b:
    <<: *member
    volumes:
      - store-b:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - s3-credentials:/run/s3:ro
      - ${MOUNTS:-/run/protofs-compose}/b:/srv:rshared
  c:
    <<: *member
    volumes:
      - store-c:/var/lib/protofs
      - member-secrets:/run/secrets:ro
      - s3-credentials:/run/s3:ro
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
  store-a:
  store-b:
  store-c:
  member-secrets:
  app-secrets:
  etcd-secrets:
  s3-credentials:
  etcd:
  s3:
