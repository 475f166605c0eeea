/*
 * What people ask of a running member, over the port on which members meet: `protofs cluster status`, `invite`, `join`,
 * `renew` and `remove`. One request and its answer are one link. cmd/ asks with the key of a member (control_ask.h); a machine that
 * joins or renews has none, and can only show its word.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"
#include "cluster/link.h"
#include "cluster/transport/identity.h"

struct cluster;

/* Types of frames; those of elections and copies are smaller. */
enum { CONTROL_TYPE_FIRST = 64 };

/*
 * Answers the request TYPE, which was the first frame on LINK, an accepted one. False: it is none; then a link whose peer is 0 is
 * of no use. Returns when the answer is sent, which can take as long as cluster_add(), so LINK needs a thread of its own. The
 * caller frees it then. IDENTITY is this member's.
 */
bool control_serve(struct cluster *cluster, const struct identity *identity, struct link *link,
		   uint8_t type, struct slice payload);

#endif
