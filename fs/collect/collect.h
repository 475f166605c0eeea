/* One run of `protofs gc`, in the daemon or on an unmounted store. */
#ifndef PROTOFS_FS_COLLECT_COLLECT_H
#define PROTOFS_FS_COLLECT_COLLECT_H

#include <stdatomic.h>

#include "base/buf.h"
#include "engine/engine.h"

struct naming;
struct tree;

/* The longest transaction of a client that a collection of atoms allows for. */
constexpr int COLLECT_GRACE_MINUTES = 10;

struct collect_options {
	bool atoms;   /* also remove the segments that no kept root and no name reaches */
	bool compact; /* with ATOMS: also free the dead atoms of the other segments */
	bool all;     /* rewrite every segment that has a dead byte */
	bool dry_run; /* change nothing, and estimate the result */
	bool force;   /* no open transaction is older than the oldest kept root */
	/* With ATOMS, for the property collect_atoms: keep all snapshots and the files. */
	bool automatic;
};

/* Part of fs/call/call.h, so it grows only at its end. */
struct collect_result {
	uint64_t live_bytes, freed_bytes, copied_bytes; /* of files and snapshots */
	uint64_t download_bytes;                        /* of a dry run: an upper bound */
	uint64_t postponed_bytes;                 /* garbage that stays until a file is changed */
	uint64_t blocked_segments, blocked_bytes; /* garbage that stays with damaged files */
	uint64_t roots, reachable_atoms, reachable_bytes;
	uint64_t names,
		dangling_names;       /* the latter are those of the former whose atom is missing */
	uint64_t unresolved_pointers; /* maps below a root that resemble a pointer, but name no atom */
	uint64_t removed_segments, removed_bytes;
	uint64_t deferred_segments, deferred_bytes;   /* unreachable, but open or too recent */
	uint64_t compacted_segments, compacted_bytes; /* the latter were freed */
	uint64_t compactable_bytes;                   /* that the option COMPACT would free */
	uint64_t garbage_bytes;  /* of the dead atoms that stay, for any reason */
	uint64_t snapshot_bytes; /* of the atoms that only snapshots reach */
	uint64_t feed_bytes;     /* of those that only the change feed reaches */
};

enum collect_phase { COLLECT_MARKING, COLLECT_REMOVING, COLLECT_FILES, COLLECT_PHASES };

struct collect_progress {
	uint64_t phase;       /* enum collect_phase */
	uint64_t done, total; /* bytes; TOTAL is 0 if unknown */
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct collection {
	struct engine *engine;
	struct tree *tree;
	struct naming *naming;
	struct collect_options options;
	bool member;                  /* of a cluster: clients may run on other members */
	bool (*cancelled)(void *arg); /* optional */
	/* Optional. Called without locks, for each segment of atoms that was removed or compacted. */
	void (*removed)(void *arg, const struct engine_segment_info *info);
	void *arg;

	struct collect_result result;
	atomic_uint_least64_t phase, done, total; /* see collect_progress() */
};

/*
 * Collects, and fills in RUN's result. Sets ERR on every failure; what was freed by then stays so.
 * -EBADMSG a reachable atom is missing or malformed; -EBUSY an open transaction may need the
 * segments; -EAGAIN roots were pruned meanwhile; -ECANCELED.
 */
[[nodiscard]] int collect_run(struct collection *run, struct reterr *err);
/* May be called by another thread during collect_run(). Does not block. */
struct collect_progress collect_progress(const struct collection *run);

#endif
