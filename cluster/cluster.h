/*
 * Several machines that keep one store. One of them, the writer, changes it; the others, the followers, copy every byte and
 * show it. If the writer is lost, the others elect another one. docs/internals/replication.md has the rules, and why they are safe.
 *
 * cmd/ runs a member with this header: cluster_open, then as often as the role changes: open the store for cluster_role,
 * cluster_attach, serve it, cluster_detach, close the store; at the end cluster_close.
 *
 * Threads: every function can be called from any thread, but for cluster_close, which must be the last call.
 */
#ifndef PROTOFS_CLUSTER_CLUSTER_H
#define PROTOFS_CLUSTER_CLUSTER_H

#include <stdbool.h>
#include <stdint.h>

#include <protofs/remote.h>
#include <protofs/request.h>
#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "cluster/consensus/config.h"
#include "cluster/transport/identity.h"

struct cluster;

enum cluster_role {
	CLUSTER_FOLLOWS, /* it copies what the writer writes, or waits for one; the store is only read */
	CLUSTER_WRITES, /* a majority has elected it, and it has all that was ever acknowledged */
};

struct cluster_options {
	const char *cloud; /* its URL, which the members compare; borrowed. NULL: none */
	const char *store; /* its directory; borrowed */
	uint64_t election_ms; /* for how long it hears no writer before it wants another one; 0: 1.5 s */
	struct slice
		settings; /* what a store that joins is to remember; borrowed, and never looked into */
	/* The store is to be detached, and opened for cluster_role. Any thread, no lock held; returns at once. */
	void (*role_changed)(void *arg);
	/* Bytes, roots or removals of the writer have reached this store, as a follower. The same. */
	void (*copied)(void *arg);
	/* Each event that no caller is told of. The same. */
	void (*report)(void *arg, const struct reterr *event);
	void *arg;
};

/* Reads who this member is, listens, and looks for the others. The errors of identity_read and listener_open. */
MUST_CHECK int cluster_open(const struct cluster_options *options, struct reterr *err,
			    struct cluster **ret);
/* Accepts NULL. The store is detached. */
void cluster_close(struct cluster *cluster);

enum cluster_role cluster_role(struct cluster *cluster);
/* Those of its options. */
struct slice cluster_settings(const struct cluster *cluster);

/*
 * SOURCE and SINK are the store, opened for ROLE; borrowed until cluster_detach. SINK is NULL for the writer, whose engine
 * alone changes the store.
 */
void cluster_attach(struct cluster *cluster, enum cluster_role role, struct segment_source *source,
		    struct segment_sink *sink);
/*
 * The writer, when nothing writes to its store any more and all of it is durable here: waits until a majority has everything. Then it
 * hands over to the member that was promoted; or if it LEAVES, to any that can be elected without it. One that stays hands
 * over only after CACHED_MS, for which its kernel still shows what it was told: no name may change elsewhere meanwhile. False: no
 * majority has everything.
 */
bool cluster_settle(struct cluster *cluster, bool leaves, uint64_t cached_ms);
/* On return nobody uses the store any more. Waits of the keeper end with -ECANCELED. */
void cluster_detach(struct cluster *cluster);

/* What an fsync of the writer waits for: a majority. Its level is "quorum". Lives as long as CLUSTER. */
struct remote_keeper *cluster_keeper(struct cluster *cluster);
/* Reads the copies of the other members, for bytes that are damaged here. It has READ only, and lives as long as CLUSTER. */
struct remote_reader *cluster_others(struct cluster *cluster);

/* ---- Programs on all members ------------------------------------------------------------------ */

/* The writer: from now on SERVER serves the requests of the others. Borrowed until cluster_detach. NULL: no more are begun. */
void cluster_serve(struct cluster *cluster, struct request_server *server);

/*
 * A follower: has the writer serve REQUEST, and returns when this member's copy shows the result. Between cluster_attach and
 * cluster_detach, as the next two. The server's errors; -EROFS no writer could be asked for some seconds; -EIO it was lost, so
 * that the request may be done or not; -EINTR CALLER is gone; -ECANCELED the keeper was stopped.
 */
MUST_CHECK int cluster_ask(struct cluster *cluster, const struct request *request,
			   const struct remote_caller *caller, uint64_t *ret_seq,
			   struct reterr *err);

/*
 * Takes the root lock for this member, which then has the newest root. One caller at a time, until cluster_unlock. The lock can
 * be lost unnoticed, and is had at once while there is no writer: so publish with a base. -EAGAIN another member has it, and WAIT
 * is false; -EINTR; -ECANCELED.
 */
MUST_CHECK int cluster_lock(struct cluster *cluster, bool wait, const struct remote_caller *caller);
void cluster_unlock(struct cluster *cluster);

/* ---- Members -------------------------------------------------------------------------------- */

struct cluster_member_status {
	struct member member;
	bool connected;
	bool level;        /* it has all that the writer had when they met */
	uint64_t behind;   /* bytes that it still lacks, as the writer sees it */
	uint64_t heard_ms; /* since it was last heard of; UINT64_MAX: never */
};

enum { CLUSTER_PROGRAM_SIZE = 32 };

/* What a member runs. All zero: it is too old to tell. */
struct cluster_version {
	char program[CLUSTER_PROGRAM_SIZE];
	uint32_t protocol; /* the newest one that it speaks */
};

struct cluster_status {
	struct cluster_version version; /* of the member that tells this */
	enum cluster_role role;
	uint64_t term;
	uint32_t writer; /* its node; 0: there is none now */
	bool majority;   /* the writer is connected to a majority, so an fsync can end */
	bool gathers; /* it is elected, and writes when it has copied what it lacks. It does not tell others that */
	uint64_t list_number;
	unsigned count;
	struct cluster_member_status members[MEMBERS_MAX];
};

void cluster_status(struct cluster *cluster, struct cluster_status *ret);
/* The newest list that this member has. */
void cluster_list(struct cluster *cluster, struct member_list *ret);

/*
 * Adds MEMBER, whose node and votes are set here: it copies first, and votes as soon as it is level. Returns when a majority
 * has the new list, with the list in RET. Only the writer can: -EREMCHG, and ERR names the writer. -EEXIST its store or
 * address is a member already; -ENOSPC there are MEMBERS_MAX; -EAGAIN another change is under way, or there is no majority.
 */
MUST_CHECK int cluster_add(struct cluster *cluster, const struct member *member,
			   struct member_list *ret, struct reterr *err);
/* Removes the member NODE for good. As cluster_add. -ENOENT; -EBUSY it is the writer itself. */
MUST_CHECK int cluster_remove(struct cluster *cluster, uint32_t node, struct reterr *err);
/*
 * Makes NODE the writer. 0: this member is NODE, and writes. -EREMCHG the writer, which may be NODE by now, is to be asked next.
 * -ENOENT; -EAGAIN NODE cannot be the writer now, and ERR says why.
 */
MUST_CHECK int cluster_promote(struct cluster *cluster, uint32_t node, struct reterr *err);

#endif
