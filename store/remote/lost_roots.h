/* Restores the roots that a store has lost. A mount and a repair differ in the copies that they accept. */
#ifndef PROTOFS_STORE_REMOTE_LOST_ROOTS_H
#define PROTOFS_STORE_REMOTE_LOST_ROOTS_H

#include "base/model/root_history.h"
#include "engine/engine.h"

struct root_copy {
	struct engine_root newest; /* seq 0: there is no such copy */
	struct root_history history;
};

struct root_copies {
	struct root_copy own;   /* a state of the bucket that the store has written or shown */
	struct root_copy other; /* its newest state otherwise: a successor's, or a fork's */
	struct root_copy backup;
	struct engine_root journal; /* the newest uploaded root */
};

/* Finds root SEQ in a copy that also has the root LATER. See root_copy_fn for the reason. */
bool lost_roots_find(const struct root_copies *copies, uint64_t seq,
		     const struct engine_root *later, struct engine_root *ret);

/* A repair names what it cannot restore, and goes on. */
struct root_repair {
	const char *path;
	bool is_dry;
	bool is_clone;        /* a backup may be newer than the state that it shows */
	uint64_t batches_end; /* the root batches have the roots before this one */
	bool lost_history;    /* set if no copy has some of the earlier roots */
};

/* Extends the root log of ENGINE, and logs what it has restored. REPAIR is nullptr for a mount. */
[[nodiscard]] int lost_roots_restore(struct engine *engine, const struct root_copies *copies,
				     struct root_repair *repair, struct reterr *err);

#endif
