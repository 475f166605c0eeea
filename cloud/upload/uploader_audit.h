/* The audit (audit.h) and the scrub of the remote, as the uploader's callers see them. Any thread. */
#ifndef PROTOFS_CLOUD_UPLOAD_UPLOADER_AUDIT_H
#define PROTOFS_CLOUD_UPLOAD_UPLOADER_AUDIT_H

#include "cloud/cloud.h"

struct uploader_audit_status {
	uint64_t ended_ns; /* of the last audit; 0: none since the start */
	/* Segments with missing or corrupt objects, plus one for a broken chain: then, and now. */
	uint64_t problems, unrepaired;
	struct reterr why; /* code 0: nothing is unrepaired */
};

struct uploader_audit_status uploader_audit_status(struct uploader *uploader);
/* Starts an audit, for which flushes wait. Does not block. */
void uploader_audit(struct uploader *uploader);
/* As uploader_note_gaps(), and the objects in RANGE are also downloaded, and replaced if corrupt. */
[[nodiscard]] int uploader_note_corrupt(struct uploader *uploader,
					const struct segment_range *range, struct reterr *err);
/*
 * Downloads and verifies the block of SEGMENT at *OFFSET, or its deltas. Moves *OFFSET to the next
 * block, or to UINT64_MAX after the last. Returns 1 if that has scheduled a repair, else 0. -EAGAIN the
 * remote is not verified yet; -ENOENT SEGMENT is not uploaded; -EROFS fenced; or the remote's errors.
 */
[[nodiscard]] int uploader_scrub(struct uploader *uploader, const struct uuid *segment,
				 uint64_t *offset, struct reterr *err);

#endif
