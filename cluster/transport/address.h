/*
 * HOST:PORT addresses and non-blocking TCP sockets. HOST is a name, an IPv4 address, or an IPv6
 * address in brackets. Errors are -errno, with advice in ERR.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_ADDRESS_H
#define PROTOFS_CLUSTER_TRANSPORT_ADDRESS_H

#include <stdint.h>

#include "base/reterr.h"
#include "cluster/consensus/config.h"

constexpr int ADDRESS_SOCKETS_MAX = 4;
constexpr int ADDRESS_PORT_SIZE = 6;

struct address {
	char host[MEMBER_ADDRESS_MAX + 1]; /* without brackets; "" is the wildcard */
	char port[ADDRESS_PORT_SIZE];
};

/* Parses TEXT. The host "*" is the wildcard. -EINVAL. */
[[nodiscard]] int address_split(const char *text, struct address *ret, struct reterr *err);
/* Formats ADDRESS as HOST:PORT. -ENAMETOOLONG. */
[[nodiscard]] int address_join(const struct address *address,
			       char ret[static MEMBER_ADDRESS_MAX + 1], struct reterr *err);

/* Resolves the name in TEXT in the background, so that a later connection need not wait. */
void address_prefetch(const char *text);
/*
 * TIMEOUT_MS starts once the name is resolved (resolver.h). -ENOENT: it does not resolve;
 * -ECONNREFUSED; -ETIMEDOUT.
 */
[[nodiscard]] int address_connect(const char *text, unsigned timeout_ms, int *ret,
				  struct reterr *err);
/*
 * Listens on every address of TEXT, and returns the number of sockets. Port 0 picks one free port
 * for all. -EADDRINUSE, -EACCES, -EADDRNOTAVAIL, -ENOENT.
 */
[[nodiscard]] int address_listen(const char *text, int ret[static ADDRESS_SOCKETS_MAX],
				 struct reterr *err);
/* The Unix socket at which programs on its machine reach member NODE, without any network. */
[[nodiscard]] int address_listen_local(const struct uuid *cluster, uint32_t node, int *ret);
[[nodiscard]] int address_connect_local(const struct uuid *cluster, uint32_t node, int *ret);
/* The port on which SOCKET listens. */
[[nodiscard]] int address_port(int socket, uint16_t *ret);
/* Whether only this machine can reach TEXT; false also if it cannot be found. */
bool address_is_loopback(const char *text);
/* Enables TCP_NODELAY and keepalives. */
void address_tune(int socket);

#endif
