/*
 * Running totals of the disk space that segments take. A change only marks its segment as stale,
 * and the next reader of the totals counts the stale segments again.
 */
#ifndef PROTOFS_ENGINE_SPACE_USAGE_H
#define PROTOFS_ENGINE_SPACE_USAGE_H

#include <sys/queue.h>

#include "base/lock.h"
#include "engine/engine.h"

struct part;

enum usage_kind {
	USAGE_DATA,     /* evictable once it is sealed and uploaded */
	USAGE_LOG,      /* the resident log, which a checkpoint turns into data */
	USAGE_METADATA, /* other resident segments, and the tables and indexes of evicted parts */
	USAGE_KINDS,
};

struct usage_bytes {
	uint64_t of[USAGE_KINDS];
};

/* Under disk_usage.lock. */
struct segment_usage {
	enum { USAGE_FORGOTTEN, USAGE_COUNTED, USAGE_STALE } state;
	struct usage_bytes counted;       /* its share of the totals */
	LIST_ENTRY(engine_segment) stale; /* while it is STALE */
	LIST_ENTRY(engine_segment) local; /* while it has USAGE_DATA */
};

struct disk_usage {
	struct mutex counting; /* held to count stale segments; precedes their locks */
	struct mutex lock;     /* of all below; no lock is taken under it */
	struct usage_bytes total;
	LIST_HEAD(stale_segments, engine_segment) stale;
	LIST_HEAD(local_segments, engine_segment) local;
	size_t local_count;
};

void disk_usage_init(struct disk_usage *usage);
void disk_usage_done(struct disk_usage *usage);

/* Call after the segment's parts or residence have changed, or under the lock that changes them. */
void disk_usage_touch(struct engine_segment *segment);
/* The segment's parts are gone for good. */
void disk_usage_forget(struct engine_segment *segment);

/* No lock held. The catalogue, the root log and the journal count as metadata. */
struct usage_bytes disk_usage_totals(struct engine *e);
/* No lock held: the malloc'ed list of segments with USAGE_DATA. Empty without memory. */
size_t disk_usage_local(struct engine *e, struct engine_segment ***ret);

/* Sets the part's sidecar_size and kept_size, unless they are known. Returns the former. */
uint64_t part_measure(struct engine_segment *segment, struct part *part);

#endif
