/*
 * The sweep completes a RECOVER that has not listed the whole remote (cloud/manifest/coverage.h). It
 * takes from the census what only a listing shows:
 *
 *   - segments that an earlier owner began to upload, and never listed;
 *   - superseded deltas that it never deleted;
 *   - whether an ended segment ends in a short block or in deltas.
 *
 * Pure. Serial steps read the table without the lock, so only their thread applies the findings.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_SWEEP_H
#define PROTOFS_CLOUD_UPLOAD_SWEEP_H

#include "cloud/backend/block_list.h"

struct upload_plan;

struct swept_segment {
	struct uuid uuid;
	uint64_t blocks, deltas; /* as in struct restore_coverage */
};

struct upload_sweep {
	enum {
		SWEEP_NONE,
		SWEEP_OWED,    /* the next census collects SEGMENTS */
		SWEEP_LISTED,  /* they await the planner */
		SWEEP_APPLIED, /* the table's changes await the journal */
	} state;
	struct swept_segment *segments;
	size_t count, capacity;
	bool partial; /* out of room: the next census sweeps again */
};

/* Forgets the findings, but not the state. */
void upload_sweep_clear(struct upload_sweep *sweep);
/* The listing's next object, from upload_audit_object(). */
void upload_sweep_object(struct upload_sweep *sweep, const struct upload_plan *plan,
			 const struct block_object *object);
/* Call after each serial step. Returns true when the sweep has ended. */
bool upload_sweep_advance(struct upload_sweep *sweep, struct upload_plan *plan, uint64_t now_ms);

#endif
