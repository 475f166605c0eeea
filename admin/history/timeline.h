/* Joins the snapshots and the bucket's recovery points into the history of the subject. */
#ifndef PROTOFS_ADMIN_HISTORY_TIMELINE_H
#define PROTOFS_ADMIN_HISTORY_TIMELINE_H

#include "admin/history/moment.h"

/* CHANGES lead from OLDER to NEWER. Returns 0 to continue, 1 to stop, or -errno. */
typedef int timeline_fn(void *arg, struct moment *older, struct moment *newer,
			struct inventory *changes);

/* The caller sets the first group of fields, and zeroes the rest. */
struct timeline {
	const struct subject *subject;
	uint64_t limit; /* the bucket is searched for so many more versions */
	/* A step also counts if it only replaces one of the subject's paths by an equal copy. */
	bool reports_copies;
	timeline_fn *fn;
	void *arg;

	struct moment *states; /* the snapshots, oldest first, and then the present */
	size_t count, capacity;
	int64_t oldest_ns, newest_ns; /* of the recovery points; 0 without a bucket */
	int64_t deposed_ns;           /* if set, the points after it are another writer's */
	int64_t reached_ns;           /* the oldest state that a walk has read */
	int bucket_error;             /* why a bucket that this user may read was given up, or 0 */
	bool warned;                  /* of closed snapshots */
};

/* All return -errno on failure. If the bucket fails, they log that and go on with the snapshots. */

[[nodiscard]] int timeline_open(struct timeline *timeline, struct reterr *err);
void timeline_close(struct timeline *timeline);
static inline struct moment *timeline_present(const struct timeline *timeline)
{
	return &timeline->states[timeline->count - 1];
}

/* Calls FN for each change after SINCE_NS, newest first. Returns 1 if FN has stopped it, else 0. */
[[nodiscard]] int timeline_walk(struct timeline *timeline, int64_t since_ns);
/*
 * Finds the saved state with the greatest time that is not after AT_NS. Listings cut times to seconds,
 * so a whole second stands for its first snapshot, if it has one. RET starts zeroed. Returns whether
 * there is such a state.
 */
bool timeline_at(struct timeline *timeline, int64_t at_ns, struct moment *ret);
/* The same among the snapshots of an open TREE. Returns 1, 0 or -errno. */
[[nodiscard]] int timeline_at_in_tree(struct tree *tree, int64_t at_ns, struct moment *ret);
/* Both return nullptr if there is none. The second finds the greatest time that is not after AT_NS. */
const struct moment *timeline_snapshot(const struct timeline *timeline, const char *name);
const struct moment *timeline_snapshot_at(const struct timeline *timeline, int64_t at_ns);

/* ---- timeline_advice.c ----------------------------------------------------------------------- */

constexpr int TIMELINE_ADVICE_SIZE = 160;
/* Returns RET: the end of a message that no version was found. It may be empty. */
const char *timeline_advice(const struct timeline *timeline, char ret[static TIMELINE_ADVICE_SIZE]);
/* Sets ERR for the error R of these functions or of moment_read(), unless it is set. Returns R. */
int timeline_explain(int r, struct reterr *err);

#endif
