/*
 * Reads of segments, and how an operation avoids waiting for the remote while it holds a lock:
 *
 *	struct fetches fetches;
 *	fetches_begin(&fetches);
 *	do
 *		r = operation();      takes its locks, and releases them
 *	while (fetches_retry(&fetches, &r));
 *
 * In such a loop, segment_read() notes the bytes that this disk lacks, and fails with FETCH_NEEDED.
 * fetches_retry() fetches them, and the next attempt finds the bytes, or the error of their fetch.
 * They cannot be stale, because segments never change. The operation must be safe to repeat after
 * an error.
 *
 * After 64 attempts, or with 4 MiB fetched, segment_read() itself fetches.
 */
#ifndef PROTOFS_TREE_LSM_FETCH_H
#define PROTOFS_TREE_LSM_FETCH_H

#include <errno.h>

#include "engine/engine.h"

constexpr int FETCH_NEEDED = -EINPROGRESS;

/* Private to fetch.c. */
struct fetches {
	struct fetched *items;
	size_t count, capacity;
	size_t done; /* the items before this one have their result */
	size_t size; /* bytes in all items */
	unsigned attempts;
	const void *output; /* see fetches_set_output() */
	size_t output_size;
	bool prefetching;     /* see fetches_begin_prefetch() */
	unsigned flags;       /* of engine_read, for the fetches */
	unsigned local_flags; /* and for reads from the disk */
};

/* Starts the loop in the calling thread, which holds no lock. An inner loop leaves all to the outer. */
void fetches_begin(struct fetches *fetches);
/*
 * For the current attempt: reads into these SIZE bytes are fetched in place, which saves a buffer
 * and a copy. OUTPUT outlives the loop, and the attempt puts no other contents where it has read to.
 */
void fetches_set_output(struct fetches *fetches, void *output, size_t size);
/* The loop reads ranges that engine_read_ahead() has announced, and should take no more than those. */
void fetches_read_blocks(struct fetches *fetches);
/*
 * These enclose a prefetch within the thread's loop. Between them, segment_read() neither notes nor
 * fetches missing bytes. After them, the loop's fetches start no read-ahead of their own.
 */
void fetches_begin_prefetch(void);
void fetches_end_prefetch(void);
/*
 * Returns whether to repeat the attempt that returned *RESULT. Otherwise the loop has ended, and
 * *RESULT is final: -EINTR if the caller has left during a fetch.
 */
[[nodiscard]] bool fetches_retry(struct fetches *fetches, int *result);

/* Reads exactly SIZE bytes. -ENOENT: the segment was removed. */
[[nodiscard]] int segment_read(struct engine *e, struct engine_segment *segment, void *data,
			       size_t size, uint64_t offset);

#endif
