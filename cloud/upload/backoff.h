/*
 * What failed, what it means for the user, and when to try again. Pure, and knows nothing of the plan.
 *
 * STATE is uploader_state's: IDLE, there is no trouble; WAITING, PAUSED and FAILED, one step at a time is tried from
 * RETRY_MS on; FENCED, never again.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_BACKOFF_H
#define PROTOFS_CLOUD_UPLOAD_BACKOFF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "cloud/cloud.h"
#include "cloud/upload/step.h"
#include "cloud/upload/table.h"

enum {
	UPLOAD_PROBE_MS = 60000, /* between attempts, at most */
	UPLOAD_BACKOFF_MS = 1000,
};

/* Segments that stay behind, while all others go on. */
struct upload_damage {
	size_t broken; /* they cannot be read here; BROKEN_WHY is of the last one */
	struct reterr broken_why;
	size_t gaps;      /* the place has lost objects of so many ... */
	size_t gaps_left; /* ... which are not on this disk either; GAPS_WHY is of the last one */
	struct reterr gaps_why;
};

struct upload_trouble {
	enum uploader_state state;
	unsigned failures;
	uint64_t retry_ms; /* 0: nothing is to be tried again */
	struct reterr error;
	bool local;           /* it is the journal or the memory of this machine */
	bool news;            /* state or error changed: to be reported */
	struct reterr notice; /* to be reported once; code 0: none */
	struct upload_damage damage;
};

bool upload_in_trouble(const struct upload_trouble *trouble);
/* For a failure that nobody has put into words. Returns R. */
int upload_explain(struct reterr *err, int r);
void upload_retry_later(struct upload_trouble *trouble, uint64_t now_ms,
			const struct upload_result *result);
/* A step of KIND succeeded. */
void upload_trouble_over(struct upload_trouble *trouble, enum upload_kind kind);
void upload_stop_for_good(struct upload_trouble *trouble, const struct upload_result *result);
/* Somebody has accepted the empty place: it is tried again at once. -ENOENT: an empty place is not the trouble. */
MUST_CHECK int upload_retry_empty(struct upload_trouble *trouble, uint64_t now_ms);
/* The place is empty, and may be another one. Returns -ENOMEDIUM. */
int upload_refuse_empty(struct reterr *err);
int upload_refuse_empty_member(struct reterr *err);
/* The place turned out not to refuse second puts. */
void upload_note_weak(struct upload_trouble *trouble);

/* The user is to hear this once. It replaces a notice that nobody has taken yet. */
void upload_notify(struct upload_trouble *trouble, int code, const char *format, ...)
	PRINTF_LIKE(3, 4);
/* True: RET is the notice, or the new state of the uploader. The caller reports it. */
bool upload_take_notice(struct upload_trouble *trouble, struct reterr *ret);
bool upload_take_news(struct upload_trouble *trouble, struct reterr *ret);

/* Of SEGMENT, in STATE from now on. */
void upload_set_gaps(struct upload_trouble *trouble, struct upload_segment *segment,
		     enum upload_gaps state);
/* What the place has lost of SEGMENT is not on this disk either. */
void upload_note_gaps_left(struct upload_trouble *trouble, struct upload_segment *segment,
			   const struct reterr *why);
/* SEGMENT cannot be read here, and is left alone for a while. */
void upload_note_broken(struct upload_trouble *trouble, struct upload_segment *segment,
			uint64_t now_ms, const struct reterr *why);
/* Nothing of SEGMENT is put any more, while it is here. Told once. */
void upload_note_lost(struct upload_trouble *trouble, struct upload_segment *segment);
/* It can be read here again, or is gone. */
void upload_note_mended(struct upload_trouble *trouble, struct upload_segment *segment);
/* The table was cleared. */
void upload_damage_forget(struct upload_trouble *trouble);

#endif
