/*
 * The registry in etcd, for members that are started without a list of peers. Its keys are below
 * /protofs/UUID/, where UUID is derived from the secret.
 *
 *   peers    the comma-separated addresses. None is ever removed, so a member that is down still
 *            prevents the founding of a second cluster
 *   cluster  the UUID of the cluster, once a member has run. It prevents that too
 *
 * Running members write both keys again if etcd loses them.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_PEER_REGISTRY_H
#define PROTOFS_CLUSTER_ADMIN_PEER_REGISTRY_H

#include "cluster/admin/peer_list.h"
#include "cluster/admin/secret.h"
#include "cluster/transport/identity.h"

/* A founder leaves running members this long to register in an etcd that has lost its data. */
constexpr int PEER_REGISTRY_SETTLE_MS = 3000;

struct peer_registration {
	struct peer_list peers;
	struct reterr occupied; /* why no cluster may be founded, or code 0 */
};

/*
 * Adds ADDRESS unless it is listed. -EAGAIN: etcd does not answer, or the list has changed
 * meanwhile; -EBADMSG: the list is full or malformed.
 */
[[nodiscard]] int peer_registry_add(const struct etcd_settings *etcd, const struct secret *secret,
				    const char *address, struct peer_registration *ret,
				    struct reterr *err);

struct peer_registry;

/* Keeps MEMBER, which is borrowed, registered until the close, on a thread that retries errors. */
[[nodiscard]] int peer_registry_keep(const struct etcd_settings *etcd, const struct secret *secret,
				     const struct identity *member, struct peer_registry **ret,
				     struct reterr *err);
void peer_registry_close(struct peer_registry *registry); /* accepts nullptr */

#endif
