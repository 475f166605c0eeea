/*
 * A process-wide cache of the peers' last working addresses. The DNS server may fail together with
 * the leader, and an election must not wait for it. Thread-safe.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_ADDRESS_CACHE_H
#define PROTOFS_CLUSTER_TRANSPORT_ADDRESS_CACHE_H

#include <stdbool.h>
#include <sys/socket.h>

/* TEXT is HOST:PORT. False: it is not known. */
bool address_cache_find(const char *text, struct sockaddr_storage *ret, socklen_t *ret_size);
void address_cache_set(const char *text, const struct sockaddr *name, socklen_t size);
/* Drops an entry after a failed handshake. */
void address_cache_forget(const char *text);

#endif
