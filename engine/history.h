/*
 * What another store needs beside the bytes of the segments: their times, the fixed settings, and the
 * retained roots. base/model/root_history.h says how those roots are stored.
 *
 * The root log of a clone or a restored store begins after the last root batch. engine_root_get()
 * reads older roots from the batches, so it may wait for the remote.
 */
#ifndef PROTOFS_ENGINE_HISTORY_H
#define PROTOFS_ENGINE_HISTORY_H

#include "base/model/root_history.h"
#include "engine/engine.h"

struct segment_times {
	struct uuid uuid;
	uint64_t created_ns, modified_ns; /* 0: unknown */
};

/* Like engine_import_from(), for a segment that keeps the TIMES of its original. */
[[nodiscard]] int engine_import_dated(struct engine *e, const struct segment_times *times,
				      uint64_t size, engine_source_fn *read, void *arg,
				      struct reterr *err);

void engine_fixed_settings(const struct engine *e, uint64_t *ret_block_size, bool *ret_compressed);

struct engine_root root_of_entry(const struct root_entry *entry);
struct root_entry entry_of_root(const struct engine_root *root); /* borrows the payload */

/* From now on, a writable engine writes and removes root batches in the background. */
void engine_history_start(struct engine *e);
/* Does that work now. A failure is reported, and the work is retried later. */
void engine_history_sync(struct engine *e);

/* Like engine_root_get(), and the first root of engine_root_range(), for the root log alone. */
[[nodiscard]] int engine_logged_root(struct engine *e, uint64_t seq, struct engine_root *ret);
uint64_t engine_logged_first(struct engine *e);

/*
 * Adds the logged roots in [FROM, TO) to HISTORY, at most the last ROOT_HISTORY_ROOTS_MAX. A corrupt
 * root is reported and left out, so that it stops neither uploads nor backups.
 */
[[nodiscard]] int engine_history_read(struct engine *e, uint64_t from, uint64_t to,
				      struct root_history *history);
/* Fills the zeroed RET with the history of POINT. */
[[nodiscard]] int engine_point_history(struct engine *e, const struct engine_point *point,
				       struct root_history *ret);

/* -EINVAL ROOT of another store is invalid, or points outside the segments. Does no I/O. */
[[nodiscard]] int engine_history_check_root(struct engine *e, const struct engine_root *root,
					    struct reterr *err);

/*
 * Gives a clone or a new store the roots of a recovery point, whose segments it has already. They
 * keep their numbers and times, and roots that the point does not retain are pruned. HISTORY may omit
 * roots that the store has. Each step is durable, and after a failure the call can be repeated.
 * -EINVAL HISTORY is invalid, or NEWEST points outside the segments.
 */
[[nodiscard]] int engine_history_adopt(struct engine *e, const struct root_history *history,
				       const struct engine_root *newest, struct reterr *err);

/* Tells a read-only engine that root SEQ was published. If its log ends earlier, the newest root gives -EIO. */
void engine_history_expect(struct engine *e, uint64_t seq);

#endif
