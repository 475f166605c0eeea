/* The address at which the NFS server listens, and the networks that it admits. Names are never resolved. */
#ifndef PROTOFS_ADMIN_NFS_NETWORK_H
#define PROTOFS_ADMIN_NFS_NETWORK_H

#include <arpa/inet.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"

constexpr int NFS_PORT = 2049;
constexpr int NFS_CLIENTS_TEXT_MAX = 16 << 10;

struct nfs_address {
	enum { NFS_LOOPBACK, NFS_ONE_ADDRESS, NFS_ALL_ADDRESSES } reach;
	char host[INET6_ADDRSTRLEN];
	char shown[INET6_ADDRSTRLEN + 2]; /* in brackets if it is IPv6, or "*" */
	uint16_t port;
	union {
		struct sockaddr any;
		struct sockaddr_in v4;
		struct sockaddr_in6 v6;
	} socket;
};

bool nfs_has_ipv6(void);

/* Parses IP, IP:PORT or [IP]:PORT, where the IP "*" stands for all. -EINVAL. */
[[nodiscard]] int nfs_address_parse(const char *text, struct nfs_address *ret, struct reterr *err);
/* Whether a server could listen there now. */
[[nodiscard]] int nfs_address_check(const struct nfs_address *address, struct reterr *err);

/* Parses addresses and networks between commas or spaces, and appends them to a LIST for Ganesha. */
[[nodiscard]] int nfs_clients_add(struct buf *list, const char *text, struct reterr *err);

/* Tests an NFS server with calls of the nullptr procedure. Initially, FD is -1. */
struct nfs_probe {
	int fd;
	bool awaits_reply;
};

/* Whether the server has replied since the last poll. Never blocks. */
bool nfs_probe_poll(struct nfs_probe *probe, const struct nfs_address *address);

#endif
