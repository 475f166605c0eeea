/* All segments, indexed by number and by UUID, and the list of those with unsealed parts. */
#ifndef PROTOFS_ENGINE_SEGMENT_SEGMENT_TABLE_H
#define PROTOFS_ENGINE_SEGMENT_SEGMENT_TABLE_H

#include <stdatomic.h>

#include "base/hash_table.h"
#include "base/lock.h"
#include "engine/engine.h"
#include "engine/segment/origin.h"

/* The most recently removed segments keep their fields, for the calls that are still using them. */
constexpr int DISCARDED_KEPT = 256;

struct segment_table {
	struct mutex lock; /* of all below; the atomic fields may be read without it */
	atomic_uint number_last;
	struct hash_table by_uuid;
	struct hash_table remnants;  /* by the key of their origin */
	struct hash_table compacted; /* by UUID; made at the first lookup, and never freed */
	struct engine_segment *open_list;
	unsigned open_count;
	bool frees_removed; /* see age.h */
	struct engine_segment *discarded_first, *discarded_last;
	size_t discarded_count;
	atomic_bool forgot_uuids; /* of segments that a root can name */
};

void segment_table_init(struct segment_table *table);
void segment_table_done(struct engine *e);

/*
 * Registers a segment in the tables. -EEXIST (RET is it), -EMFILE, -ENOMEM. NUMBER 0: the next free
 * one.
 */
[[nodiscard]] int segment_add(struct engine *e, const struct uuid *uuid, uint32_t number,
			      enum engine_class class, struct engine_segment **ret);
/* The same for an inherited segment, which becomes visible fully initialized. */
[[nodiscard]] int segment_add_inherited(struct engine *e, const struct engine_inherited *inherited,
					uint64_t now_ns, struct engine_segment **ret);
/* Segment locked, or not yet shared: makes SEGMENT an inherited one of LENGTH bytes. -ENOMEM. */
[[nodiscard]] int segment_set_absent(struct engine_segment *segment, enum segment_origin origin,
				     uint64_t length);
/* As engine_segment_next, retired ones included. */
struct engine_segment *segment_next_readable(struct engine *e, uint32_t after);
/* Call before SEGMENT becomes REMOVED. If it has remnants, its handle reads from them from now on. */
void segment_forward(struct engine_segment *segment);
/* Call once, without a lock, after SEGMENT has become REMOVED. Frees earlier ones (age.h). */
void segment_discard(struct engine_segment *segment);
/* Whether a segment with UUID exists, or was removed and may have left files. */
bool segment_is_known(struct engine *e, const struct uuid *uuid);
/* Whether another segment in the table has the UUID of SEGMENT. */
bool segment_uuid_is_reused(struct engine_segment *segment);
/* A segment with UUID, removed or not, that MATCHES under its lock. Returns it locked, or nullptr. */
struct engine_segment *segment_find_and_lock(struct engine *e, const struct uuid *uuid,
					     bool (*matches)(const struct engine_segment *));

/* Adds to or removes from the background threads' work list. */
void segment_list_open(struct engine_segment *segment);
void segment_unlist_open(struct engine_segment *segment);
/* A malloc'ed copy of that list, newest first; returns its length. RET is nullptr without memory. */
size_t segment_open_list(struct engine *e, struct engine_segment ***ret);
/* Calls VISIT for each of them, with the table and the segment locked. */
typedef void segment_visit_fn(void *arg, struct engine_segment *segment);
void segment_each_open(struct engine *e, segment_visit_fn *visit, void *arg);
unsigned segment_open_count(struct engine *e);

#endif
