/*
 * What failed, what it means for the user, and when to try again. Pure, and knows nothing of the plan.
 *
 * STATE is uploader_state's: IDLE, there is no trouble; WAITING, PAUSED and FAILED, one step at a time is tried from
 * RETRY_MS on; FENCED, never again.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_TROUBLE_H
#define PROTOFS_CLOUD_UPLOAD_TROUBLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "cloud/cloud.h"
#include "cloud/upload_step.h"
#include "cloud/upload_table.h"

enum {
	UPLOAD_PROBE_MS = 60000, /* between attempts, at most */
	UPLOAD_BACKOFF_MS = 1000,
};

struct upload_trouble {
	enum uploader_state state;
	unsigned failures;
	uint64_t retry_ms; /* 0: nothing is to be tried again */
	struct reterr error;
	bool local;           /* it is the journal or the memory of this machine */
	bool unsaved;         /* that it is FENCED, which the journal is to know */
	bool news;            /* state or error changed: to be reported */
	struct reterr notice; /* to be reported once; code 0: none */
};

/* Segments that stay behind, while all others go on. */
struct upload_damage {
	size_t broken; /* they cannot be read here; BROKEN_WHY is of the last one */
	struct reterr broken_why;
	size_t gaps;      /* the place has lost objects of so many ... */
	size_t gaps_left; /* ... which are not on this disk either; GAPS_WHY is of the last one */
	struct reterr gaps_why;
};

bool upload_in_trouble(const struct upload_trouble *trouble);
/* For a failure that nobody has put into words. Returns R. */
int upload_explain(struct reterr *err, int r);
void upload_retry_later(struct upload_trouble *trouble, uint64_t now_ms,
			const struct upload_result *result);
/* A step of KIND succeeded. */
void upload_trouble_over(struct upload_trouble *trouble, enum upload_kind kind);
void upload_stop_for_good(struct upload_trouble *trouble, const struct upload_result *result);
/* The place is empty, and may be another one. Returns -ENOMEDIUM. */
int upload_refuse_empty(struct reterr *err);
int upload_refuse_empty_member(struct reterr *err);
/* The place turned out not to refuse second puts. */
void upload_note_weak(struct upload_trouble *trouble);

/* Of SEGMENT, in STATE from now on. */
void upload_set_gaps(struct upload_damage *damage, struct upload_segment *segment,
		     enum upload_gaps state);
/* Nothing of SEGMENT is put any more, while it is here. Told once. */
void upload_note_lost(struct upload_damage *damage, struct upload_trouble *trouble,
		      struct upload_segment *segment);
/* It can be read here again, or is gone. */
void upload_note_mended(struct upload_damage *damage, struct upload_trouble *trouble,
			struct upload_segment *segment);

#endif
