# The servers of compose.yaml, from Debian's packages.

ARG BASE=debian:bookworm-slim

FROM $BASE AS etcd
RUN apt-get update \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends curl etcd-server \
	&& rm -rf /var/lib/apt/lists/*
ENTRYPOINT ["etcd"]

FROM $BASE AS s3
RUN apt-get update \
	&& DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ceph-mon ceph-osd curl radosgw \
	&& rm -rf /var/lib/apt/lists/*
COPY docker/s3.sh /usr/local/bin/
ENTRYPOINT ["s3.sh"]
