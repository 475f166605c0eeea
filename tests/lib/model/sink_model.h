/*
 * An in-memory store for a cluster member, which is both a segment_sink and a segment_source and survives the member's
 * restarts. A crash loses some or all uncommitted appends. Calls can fail on demand, and two stores can be compared.
 *
 * A store that writes is filled through its sink, too. Of the source, the methods are missing (nullptr) that only the uploader
 * needs: sums, first_frame, the journal, parts, disk_used, evict, fence.
 *
 * Thread-safe, but for the functions below. Aborts if memory runs out.
 */
#ifndef PROTOFS_TESTS_LIB_MODEL_SINK_MODEL_H
#define PROTOFS_TESTS_LIB_MODEL_SINK_MODEL_H

#include <protofs/segment_sink.h>
#include <protofs/segment_source.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

struct sink_model_segment {
	struct source_segment info; /* number 0: it was removed, or a crash has left nothing of it */
	uint8_t *data;
	size_t capacity;
	uint64_t changed; /* sink_model.calls at its last change */
};

struct sink_model {
	struct segment_source source;
	struct segment_sink sink;
	pthread_mutex_t lock;

	struct sink_model_segment *segments; /* the one with number N is at N - 1 */
	uint32_t count;
	struct source_root *roots; /* oldest first; their numbers are consecutive */
	size_t root_count;
	uint64_t removals;
	uint64_t lookups; /* calls of NEXT and FIND */
	uint32_t points_taken;
	uint32_t points_broken; /* the points up to this number have lost their pins */
	struct sink_model_point *points;
	uint64_t space; /* appends fail with -ENOSPC beyond so many bytes; 0: no limit */

	/*
	 * This many more modifying calls of the sink succeed. Later ones fail with ERROR and change
	 * nothing.
	 */
	uint64_t calls_left; /* UINT64_MAX: all succeed */
	int error;
	uint64_t calls; /* that have changed something */

	segment_source_changed_fn *changed;
	void *changed_arg;
};

void sink_model_init(struct sink_model *model);
void sink_model_done(struct sink_model *model);
/* The bytes of all segments that are not removed. */
uint64_t sink_model_used(const struct sink_model *model);

/*
 * Simulates a power cut. Committed data stays. Of the rest of each segment a prefix stays, whose
 * length depends on SEED (none if SEED is 0). What is left is then durable. Calls succeed again,
 * and the listener is removed.
 */
void sink_model_crash(struct sink_model *model, uint64_t seed);

/*
 * Whether A and B contradict each other nowhere: of each segment that both have, one has a beginning of the other, with the
 * same class, node and time; and roots of the same number are the same. If not, ERR says where.
 */
bool sink_model_agree(const struct sink_model *a, const struct sink_model *b, struct reterr *err);
/* Whether, in addition, B has every segment of A with all its bytes, and the newest root of A. */
bool sink_model_has_all(const struct sink_model *b, const struct sink_model *a, struct reterr *err);

#endif
