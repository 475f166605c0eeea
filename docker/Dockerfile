# protofs in a container. FUSE needs the device and the right to mount:
#
#   docker build -f docker/Dockerfile -t protofs .
#   docker run --rm -v protofs-data:/var/lib/protofs protofs init /var/lib/protofs/demo
#   docker run --rm --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined \
#       -v protofs-data:/var/lib/protofs \
#       --mount type=bind,source=/srv,target=/srv,bind-propagation=rshared \
#       protofs mount /var/lib/protofs/demo /srv/demo -f -o allow_other
#
# With rshared the host sees the mount; without it only this container does. Stop the container with
# `docker stop --time 300`: it unmounts and writes what is pending. Docker's default seccomp profile
# refuses io_uring; protofs then commits from two threads (`protofs status` says which).

FROM debian:bookworm-slim AS build
WORKDIR /src
# deps first, so that a change of the sources does not install them again
COPY dev ./
COPY scripts/lib scripts/lib
RUN ./dev deps build && rm -rf /var/lib/apt/lists/*
COPY . .
RUN ./dev build release \
	&& DESTDIR=/out cmake --install build/release --prefix /usr --strip --component protofs

FROM debian:bookworm-slim
RUN apt-get update \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
		ca-certificates fuse3 libcurl4 libexpat1 libfuse3-3 libinih1 libmicrohttpd12 libssl3 \
		libmount1 liburing2 libxxhash0 libyajl2 \
	&& rm -rf /var/lib/apt/lists/* \
	&& mkdir -p /var/lib/protofs
COPY --from=build /out/ /
VOLUME /var/lib/protofs
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/protofs"]
CMD ["--help"]
