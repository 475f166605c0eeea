/* The background scrub of a mount. All functions but the last two are thread-safe. */
#ifndef PROTOFS_FS_SCRUB_SCRUBBER_H
#define PROTOFS_FS_SCRUB_SCRUBBER_H

#include "engine/damage.h"
#include "fs/fs.h"
#include "status/scrub.h"

/* Also the parameters of CALL_SCRUB_STEP. */
struct scrub_step {
	struct segment_range range;
	uint32_t remote; /* also verify the bytes that only the bucket has */
	int32_t result;
	struct engine_scrubbed found;
	struct reterr why; /* of the failure, or of the first corrupt chunk */
};

/*
 * Verifies and repairs the first MiB of STEP's range, or skips evicted bytes, and ends the range there.
 * Every scrub of the disk consists of such steps. The result is that of engine_scrub().
 */
void scrub_step(struct engine *e, struct scrub_step *step);

struct scrubber;

/* All pointers are borrowed until scrubber_free(). */
struct scrubber_options {
	struct engine *engine;
	const char *store;                      /* as for scrub_record_load() */
	const struct fs_properties *properties; /* nullptr: only show the record, and write nothing */
	const struct fs_cloud *cloud;           /* may be nullptr */
	bool has_copies;                        /* a bucket, or other members */
	bool member; /* of a cluster, whose change of role must not wait */
	void (*report)(void *arg, const struct reterr *event);
	void *arg;
};

[[nodiscard]] int scrubber_new(const struct scrubber_options *options, struct scrubber **ret);
/* Does no I/O. */
void scrubber_status(struct scrubber *scrubber, struct scrub_status *ret);
/* The properties have changed. Without this call, the scrubber notices within a minute. */
void scrubber_wake(struct scrubber *scrubber);
/* Stores the result of `protofs scrub`, which postpones the next pass. -EROFS. */
[[nodiscard]] int scrubber_note_command(struct scrubber *scrubber, uint64_t verified,
					uint64_t repaired, struct reterr *err);

/* Finishes the current step, and saves the position. Idempotent. */
void scrubber_stop(struct scrubber *scrubber);
void scrubber_free(struct scrubber *scrubber); /* accepts nullptr */

#endif
