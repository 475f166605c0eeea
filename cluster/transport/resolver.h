/*
 * Resolves host names in the background, and remembers the last answer. The name server may be
 * slow, or fail together with the leader, and an election must not wait for it. Process-wide and
 * thread-safe.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_RESOLVER_H
#define PROTOFS_CLUSTER_TRANSPORT_RESOLVER_H

#include <sys/socket.h>

#include "base/reterr.h"

constexpr int RESOLVER_ADDRESSES_MAX = 8;

/* A socket address with port 0. */
struct host_address {
	struct sockaddr_storage name;
	socklen_t size;
};

struct host_addresses {
	unsigned count;
	struct host_address at[RESOLVER_ADDRESSES_MAX];
};

/*
 * The addresses of HOST; "" is this machine. If an answer is remembered, returns it at once, and
 * refreshes it in the background. Otherwise waits up to WAIT_MS for the name server, or up to 12 s
 * from the first question about HOST. -ENOENT.
 */
[[nodiscard]] int resolver_find(const char *host, unsigned wait_ms, struct host_addresses *ret,
				struct reterr *err);
/* Asks for HOST in the background, unless it has an answer from the last 10 s. */
void resolver_prefetch(const char *host);
/* Puts ADDRESS first among those of HOST, because it has worked. */
void resolver_prefer(const char *host, const struct host_address *address);
/* Describes CODE, an error of getaddrinfo(3) for HOST. Returns -ENOENT or -ENOMEM. */
int resolver_error(const char *host, int code, struct reterr *err);

#endif
