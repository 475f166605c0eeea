/*
 * What an unmounted member does for its bucket before it exits.
 *
 *               the others go on without it   they do not
 *   leader      transfers leadership          uploads the backlog
 *   follower    leaves                        replicates and votes until the leader has uploaded
 *
 * A follower that is elected meanwhile reopens its store as the leader. final_upload.h bounds it all.
 */
#ifndef PROTOFS_DAEMON_STOP_MEMBER_STOP_H
#define PROTOFS_DAEMON_STOP_MEMBER_STOP_H

#include "base/lock.h"
#include "cluster/admin/departure.h"

struct final_upload;
struct store;

struct member_stop {
	struct cluster *cluster;
	const struct identity *identity;
	struct final_upload *upload;
	_Atomic enum {
		MEMBER_NEEDED,   /* it runs, or has yet to do its part */
		MEMBER_UPLOADED, /* as the last leader, it has done what it could */
		MEMBER_LEFT,
	} state;
	struct mutex lock;
	struct store *leading; /* under LOCK: the store, while it is open as the leader's */
};

void member_stop_set_leading(struct member_stop *stop, struct store *store);
/* Answers another member that is stopping. Any thread. */
void member_stop_answer(struct member_stop *stop, struct departure_answer *ret);

/* Whether the store must be opened for another role although the daemon is stopping. */
bool member_stop_is_needed(struct member_stop *stop);
/* Leader: whether it has no successor. Then it drains, and calls member_stop_upload(). */
bool member_stop_is_last(struct member_stop *stop);
/* Also records a clean stop if the bucket gets everything. REPLICATED: the drain has succeeded. */
void member_stop_upload(struct member_stop *stop, bool replicated);
/* Follower: returns when it may leave, or is elected. */
void member_stop_follow(struct member_stop *stop);

#endif
