/*
 * Decides what a peer without a running cluster becomes. It is blank, which is without a store, or a
 * survivor, whose store is to begin a new cluster.
 *
 *              a peer is a member               a member admits it
 *   BLANK  ------------------------>  JOINING  -------------------->  joined
 *     |    <------------------------
 *     |        no member answers
 *     +----------------------------------------------------------->  founder
 *          all other peers are BLANK, and it is the only survivor or, without one, first in the list
 *
 * 1. Only a BLANK peer listens and says so. Any other answer, or none, may hide a cluster.
 * 2. Each entry into BLANK has a new incarnation. If two rounds find the same incarnations, all peers
 *    were BLANK at the instant between the rounds, so no cluster existed among them.
 * 3. All peers must have the same list, so that there is one founder.
 * 4. A joining peer is a new member with a new id. It inherits no vote from its former self.
 * 5. A survivor stays BLANK, and never joins.
 * 6. If any peer has seen a member or expects a recovery, only a recovery founds a cluster.
 * 7. If any peer expects encryption, so must the founder.
 *
 * One thread at a time. A process may exit at any point, and start again as a blank peer.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_BOOTSTRAP_H
#define PROTOFS_CLUSTER_ADMIN_BOOTSTRAP_H

#include "cluster/admin/membership.h"
#include "cluster/admin/peer_list.h"
#include "cluster/admin/secret.h"

struct bootstrap;

/* All borrowed until bootstrap_close(). */
struct bootstrap_options {
	const struct secret *secret;
	const struct peer_list *peers;    /* includes this one */
	unsigned peers_min;               /* a shorter list is incomplete, and founds nothing */
	const struct identity *addresses; /* of this peer */
	const char *scratch;              /* an empty directory, for a temporary certificate */
	bool encrypts;
	bool recovers; /* as the founder, it would continue with existing data */
	bool survivor;
};

enum bootstrap_outcome { BOOTSTRAP_JOINED, BOOTSTRAP_FOUNDER };

/* Begins to answer the other peers, on a thread. Fails as listener_open(). */
[[nodiscard]] int bootstrap_open(const struct bootstrap_options *options, struct bootstrap **ret,
				 struct reterr *err);
/*
 * Asks the peers, and returns the outcome. With BOOTSTRAP_JOINED, RET is the new membership.
 * -EAGAIN: repeat the call later; ERR says what is missing.
 */
[[nodiscard]] int bootstrap_step(struct bootstrap *bootstrap, struct membership *ret,
				 struct reterr *err);
void bootstrap_close(struct bootstrap *bootstrap); /* accepts nullptr */

#endif
