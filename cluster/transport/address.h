/*
 * Addresses as people write them: HOST:PORT, where HOST is a name, an IPv4 address, or an IPv6 address in brackets; and sockets that
 * are connected to them or listen there. Sockets do not block. Errors: -errno, and ERR says what to do.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_ADDRESS_H
#define PROTOFS_CLUSTER_TRANSPORT_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/consensus/config.h"

enum { ADDRESS_SOCKETS_MAX = 4, ADDRESS_PORT_SIZE = 6 };

struct address {
	char host[MEMBER_ADDRESS_MAX + 1]; /* without brackets; "" all that this machine has */
	char port[ADDRESS_PORT_SIZE];
};

/* Takes "*" for every address of this machine. -EINVAL. */
MUST_CHECK int address_split(const char *text, struct address *ret, struct reterr *err);
/* As HOST:PORT again. -ENAMETOOLONG */
MUST_CHECK int address_join(const struct address *address, char ret[static MEMBER_ADDRESS_MAX + 1],
			    struct reterr *err);

/* -ENOENT the name does not resolve; -ECONNREFUSED nobody listens there; -ETIMEDOUT. */
MUST_CHECK int address_connect(const char *text, unsigned timeout_ms, int *ret, struct reterr *err);
/*
 * Sockets for every address that TEXT stands for, and their count. Port 0 is one that is free, the same for all.
 * -EADDRINUSE, -EACCES, -EADDRNOTAVAIL it is another machine's, -ENOENT.
 */
MUST_CHECK int address_listen(const char *text, int ret[static ADDRESS_SOCKETS_MAX],
			      struct reterr *err);
/* The port on which SOCKET listens. */
MUST_CHECK int address_port(int socket, uint16_t *ret);
/* Whether only this machine can reach TEXT; false also if it cannot be found. */
bool address_is_loopback(const char *text);
/* For a connection: small frames leave at once, and the kernel finds out if the other machine is gone. */
void address_tune(int socket);

#endif
