/*
 * Where the other members were reached last, for the whole process. A name server may be away together with the machine that has
 * failed, and an election must not wait for it. Any thread.
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_ADDRESS_CACHE_H
#define PROTOFS_CLUSTER_TRANSPORT_ADDRESS_CACHE_H

#include <stdbool.h>
#include <sys/socket.h>

/* TEXT is HOST:PORT. False: it is not known. */
bool reached_find(const char *text, struct sockaddr_storage *ret, socklen_t *ret_size);
void reached_set(const char *text, const struct sockaddr *name, socklen_t size);
/* Somebody else answers there, or nobody. */
void reached_forget(const char *text);

#endif
