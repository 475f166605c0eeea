/*
 * The list of peers in etcd, for members that are started without one. It is the key
 * /protofs/UUID/peers, where UUID is derived from the secret. Addresses are never removed, so a
 * member that is down still prevents the founding of a second cluster.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_PEER_REGISTRY_H
#define PROTOFS_CLUSTER_ADMIN_PEER_REGISTRY_H

#include "cluster/admin/peer_list.h"
#include "cluster/admin/secret.h"

/*
 * Adds ADDRESS unless it is listed, and returns the list. -EAGAIN: etcd does not answer, or the
 * list has changed meanwhile; -EBADMSG: the list is full or malformed.
 */
MUST_CHECK int peer_registry_add(const struct etcd_settings *etcd, const struct secret *secret,
				 const char *address, struct peer_list *ret, struct reterr *err);

#endif
