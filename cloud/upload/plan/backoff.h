/*
 * The uploader's failure state and retry backoff. Pure, and independent of the plan.
 *
 * STATE is IDLE without a failure. In WAITING, PAUSED and FAILED, one step at a time is retried
 * from RETRY_MS on. FENCED is permanent.
 *
 * The operator's pause, SUSPENDED, is a backoff without a deadline. It leaves STATE alone, so neither
 * a request that was in flight nor a retry can end it.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_BACKOFF_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_BACKOFF_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "cloud/cloud.h"
#include "cloud/upload/plan/step.h"
#include "cloud/upload/plan/table.h"

constexpr int UPLOAD_PROBE_MS = 60000; /* longest backoff */
constexpr int UPLOAD_BACKOFF_MS = 1000;

/* Segments that cannot be uploaded. They do not hold up the others. */
struct upload_damage {
	size_t broken; /* unreadable locally; BROKEN_WHY is the latest cause */
	struct reterr broken_why;
	size_t gaps;      /* with objects missing from the remote ... */
	size_t gaps_left; /* ... which are not on this disk either; GAPS_WHY is the latest cause */
	struct reterr gaps_why;
};

struct upload_backoff {
	enum uploader_state state;
	unsigned failures;
	uint64_t retry_ms; /* 0: no retry is scheduled */
	struct reterr error;
	bool suspended;       /* see uploader_suspend() */
	bool local;           /* the journal or memory failed, not the remote */
	bool full;            /* the remote had no space, and has accepted no write since */
	bool superseded;      /* FENCED by a later leader of this cluster */
	bool news;            /* state or error changed: to be reported */
	struct reterr notice; /* to be reported once; code 0: none */
	struct upload_damage damage;
};

bool upload_in_backoff(const struct upload_backoff *backoff);
/* Gives ERR a default message if it has none. Returns R. */
int upload_explain(struct reterr *err, int r);
void upload_retry_later(struct upload_backoff *backoff, uint64_t now_ms,
			const struct upload_result *result);
/* A step of KIND succeeded. */
void upload_backoff_over(struct upload_backoff *backoff, enum upload_kind kind);
void upload_set_fenced(struct upload_backoff *backoff, const struct upload_result *result);
/* Makes a scheduled retry due. */
void upload_retry_now(struct upload_backoff *backoff, uint64_t now_ms);
/* Retries at once, after the operator confirmed the empty remote. -ENOENT not paused for that. */
[[nodiscard]] int upload_retry_empty(struct upload_backoff *backoff, uint64_t now_ms);
/* Warns that the remote lacks conditional writes. */
void upload_note_weak(struct upload_backoff *backoff);

/* Queues a one-time notice, replacing any that is not yet reported. */
[[gnu::format(printf, 3, 4)]] void upload_notify(struct upload_backoff *backoff, int code,
						 const char *format, ...);
/* Take the pending notice, or state change, for the caller to report. False: there is none. */
bool upload_take_notice(struct upload_backoff *backoff, struct reterr *ret);
bool upload_take_news(struct upload_backoff *backoff, struct reterr *ret);

/* Sets SEGMENT's gap state, and updates the counts. */
void upload_set_gaps(struct upload_backoff *backoff, struct upload_segment *segment,
		     enum upload_gaps state);
/* Records that bytes of SEGMENT are missing both from the remote and from this disk. */
void upload_note_gaps_left(struct upload_backoff *backoff, struct upload_segment *segment,
			   const struct reterr *why);
/* Skips SEGMENT for a while, because it is unreadable locally. */
void upload_note_broken(struct upload_backoff *backoff, struct upload_segment *segment,
			uint64_t now_ms, const struct reterr *why);
/* Reports once that SEGMENT conflicts with the remote and is no longer uploaded. */
void upload_note_lost(struct upload_backoff *backoff, struct upload_segment *segment);
/* SEGMENT is readable again, or was removed. */
void upload_note_repaired(struct upload_backoff *backoff, struct upload_segment *segment);
/* Resets the counts after the table was cleared. */
void upload_damage_forget(struct upload_backoff *backoff);

#endif
