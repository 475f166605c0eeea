/*
 * Replaces the CA of a running cluster. `protofs cluster rotate` takes all members through each
 * step before the next begins, so any two members always accept each other:
 *
 *   step    the member then trusts    and presents      its files
 *   TRUST   the old CAs and the new   its old key       adds the CA to trusted.pem; next.key
 *   ISSUE   the same                  a new key         replaces node.*, ca.pem and ca.key
 *   RETIRE  only the new CA           the same          removes trusted.pem and the join tokens
 *
 * A rotation that is interrupted is completed by another. A member takes ISSUE and RETIRE only for
 * the CA of its latest TRUST, so of two concurrent rotations at most one drops the other's CA.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_ROTATION_H
#define PROTOFS_CLUSTER_ADMIN_ROTATION_H

#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/cluster.h"
#include "cluster/transport/ca.h"

/* The tail of each request: three times u32 size and PEM text. */
struct rotation_step {
	struct slice ca;
	struct slice certificate; /* ISSUE: the member's */
	struct slice ca_key;      /* ISSUE: empty if the CA is the operator's own */
};

[[nodiscard]] int rotation_write_step(const struct rotation_step *step, struct buf *out);

/* The member's side. As control_serve(). */
bool rotation_serve(struct cluster *cluster, const struct identity *identity, struct link *link,
		    uint8_t type, struct slice payload);

/* Rotates to OWN_CA or, if that is nullptr, to a generated one. IDENTITY is a mounted member's. */
[[nodiscard]] int rotation_run(const struct identity *identity, const struct ca *own_ca,
			       struct reterr *err);

#endif
