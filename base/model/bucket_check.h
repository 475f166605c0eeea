/* What a check of the bucket reports. It passes from cloud/ through a mount to the command. */
#ifndef PROTOFS_BASE_MODEL_BUCKET_CHECK_H
#define PROTOFS_BASE_MODEL_BUCKET_CHECK_H

#include <stdint.h>

#include "base/reterr.h"

/* FIXED: it was repaired. */
typedef void check_found_fn(void *arg, const struct reterr *finding, bool fixed);
/* In bytes. False cancels the check. */
typedef bool check_progress_fn(void *arg, uint64_t done, uint64_t total);

/* Part of a call (fs/call/call.h). */
struct cloud_check_result {
	uint64_t objects, bytes, problems, fixed;
	uint64_t orphans; /* objects that no segment needs */
	uint64_t removed; /* objects of segments that were removed: they wait for their deletion */
	uint64_t outdated; /* segments of a CLONE that were removed there since, and may be deleted */
	uint64_t behind,
		segments_behind; /* bytes, of so many segments, that are not uploaded yet */
	bool fenced;             /* ... nor ever: another store owns the remote */
	uint64_t gone;           /* bytes that are neither there nor on this disk: of PROBLEMS */
	bool requeued;           /* the uploader repairs some of the PROBLEMS */
	bool unread; /* some evicted bytes were neither verified nor recorded as corrupt */
	bool key_unverifiable; /* as in struct key_audit */
};

#endif
