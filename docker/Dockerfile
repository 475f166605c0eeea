# protofs in a container. FUSE needs the device and the right to mount:
#
#   docker build -f docker/Dockerfile -t protofs .
#   docker run --rm --volume demo:/var/lib/protofs protofs create /var/lib/protofs/store
#   docker run --detach --name demo --read-only --volume demo:/var/lib/protofs \
#       --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined \
#       protofs mount /var/lib/protofs/store /srv/data
#   docker exec demo sh -c 'echo hi > /srv/data/hello.txt'
#   docker stop -t 300 demo
#
# With --read-only, a write fails until the store is mounted. docs/guide/containers.md shows how to mount a bucket.

ARG BASE=debian:bookworm-slim

FROM mambaorg/micromamba:2 AS micromamba

FROM $BASE AS build
WORKDIR /src
# Debian's GCC and CMake are too old, so ./dev fetches them from conda-forge.
COPY --from=micromamba /bin/micromamba /usr/local/bin/
ENV PATH=/src/build/servers/toolchain/tools:$PATH
# The tools first, so that a change of the sources does not install them again.
COPY dev ./
COPY scripts/lib scripts/lib
RUN ./dev deps package
COPY . .
RUN cmake --preset release -DBUILD_TESTING=OFF -DPROTOFS_WERROR=OFF \
	&& cmake --build build/release --target protofs protofs-csi man \
	&& cd build/release && cpack -D 'CPACK_COMPONENTS_ALL=protofs;csi'

# The packages of protofs and of its Kubernetes driver name the libraries that they need on this base.
FROM $BASE AS protofs
COPY --from=build /src/build/release/packages/protofs*.deb /tmp/
RUN apt-get update \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends /tmp/protofs*.deb ca-certificates openssl \
	&& rm -rf /tmp/protofs*.deb /var/lib/apt/lists/*
RUN mkdir -p /srv/data /var/lib/protofs
# `mount URL` keeps its store in the volume.
ENV PROTOFS_STATE_DIR=/var/lib/protofs
COPY docker/healthy.sh docker/setup.sh /usr/local/bin/
ENTRYPOINT ["protofs"]
CMD ["--help"]

# The application of the compose files. Its user has a fixed id, because the data outlives the image.
FROM protofs AS postgres
RUN groupadd --gid 999 postgres && useradd --system --uid 999 --gid 999 --home-dir /var/lib/postgresql postgres \
	&& mkdir -p /etc/postgresql-common/createcluster.d \
	&& echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf \
	&& apt-get update \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql \
	&& rm -rf /var/lib/apt/lists/*
COPY docker/postgres.sh /usr/local/bin/

# The default target.
FROM protofs
VOLUME /var/lib/protofs
