/*
 * The file `scrub` of a store: the result of the last scrub, and the position of an unfinished one.
 * It holds the fields below as u64, in their order, and then their XXH3-128. It is only a hint:
 * without a valid one, the store counts as never scrubbed.
 */
#ifndef PROTOFS_FS_SCRUB_RECORD_H
#define PROTOFS_FS_SCRUB_RECORD_H

#include "base/reterr.h"
#include "status/scrub.h"

struct engine;

enum scrub_phase : uint64_t { SCRUB_IDLE, SCRUB_DISK, SCRUB_BUCKET };

/* All zero while idle. */
struct scrub_pass {
	enum scrub_phase phase;
	uint64_t segment, offset; /* the next byte, by the engine's segment number */
	uint64_t segment_last;    /* newer segments wait for the next pass, so that this one ends */
	struct scrub_result result;
};

struct scrub_record {
	uint64_t ended_ns;        /* of the last scrub, or 0 */
	uint64_t bucket_ended_ns; /* of the last one that went through SCRUB_BUCKET, or 0 */
	struct scrub_result last;
	struct scrub_pass pass;
};

/*
 * STORE is the directory. nullptr stands for a store in memory, which keeps no record. RET is zeroed after
 * an error. -ENOENT; -EBADMSG.
 */
int scrub_record_load(const char *store, struct scrub_record *ret);
[[nodiscard]] int scrub_record_save(const char *store, const struct scrub_record *record,
				    struct reterr *err);

/* Enters a run of `protofs scrub` on E that has just ended. */
void scrub_record_command(struct scrub_record *record, struct engine *e, uint64_t verified,
			  uint64_t repaired);
/* Fills all of RET but due_ns. Does no I/O. */
void scrub_record_status(const struct scrub_record *record, struct engine *e,
			 struct scrub_status *ret);

#endif
