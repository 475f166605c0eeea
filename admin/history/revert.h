/* The work of `protofs revert`. Functions return 0 or -errno; timeline_explain() completes ERR. */
#ifndef PROTOFS_ADMIN_HISTORY_REVERT_H
#define PROTOFS_ADMIN_HISTORY_REVERT_H

#include <stdatomic.h>

#include "admin/history/timeline.h"

struct revert_options {
	uint64_t at_ns;       /* 0: the previous version, */
	const char *snapshot; /* unless this is set */
	const char *to;       /* NULL: in place */
	bool local;           /* ignore the bucket */
	bool discard;         /* keep nothing for an undo */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct revert {
	const struct subject *subject;
	struct revert_options options;

	struct moment past;
	struct inventory changes; /* from the destination to PAST */
	char dest[PATH_MAX];      /* with the option TO */
	enum { REVERT_UNSAVED, REVERT_IN_SNAPSHOT, REVERT_BESIDE } saved; /* what was replaced */
};

void revert_done(struct revert *revert);
/* Chooses PAST and lists CHANGES. Writes nothing. */
MUST_CHECK int revert_plan(struct revert *revert, struct reterr *err);
/* Plans both for one state. By default, that is the newest in which either differs from the present. */
MUST_CHECK int revert_plan_both(struct revert *files, struct revert *records, struct reterr *err);
/*
 * Makes the changes durably, each file atomically. SAVE_AS names the snapshot for an undo; if this user
 * may take none, it is the suffix for replaced files. A nonzero STOP gives -EINTR. Sets the umask.
 */
MUST_CHECK int revert_apply(struct revert *revert, const char *save_as, const atomic_int *stop,
			    struct reterr *err);

#endif
