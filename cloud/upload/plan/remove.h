/*
 * Garbage collection in the remote: objects of removed segments, and obsolete manifests.
 *
 * A manifest marks a segment as gone only if it closes a round that began after the removal and
 * missed nothing, so the segment's replacement is uploaded. The objects stay for KEEP_MS more, for
 * clones of earlier manifests. So do the manifests before each full list, of which the claims
 * stay for good (cloud/manifest/timeline.h). A long history leaves the table (archive.h).
 *
 * Ages come from the remote's own timestamps, so no restart, lost journal or wrong local clock
 * causes an early deletion. Deletions run one at a time, beside the uploads.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_REMOVE_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_REMOVE_H

#include <stddef.h>
#include <stdint.h>

#include "cloud/upload/plan/table.h"

struct upload_plan;
struct upload_result;
struct upload_step;

constexpr int UPLOAD_REMOVE_MAX = 1000; /* objects in one step; S3 deletes so many in one request */
constexpr int UPLOAD_DELETE_MS = 600000; /* until deletions that were refused are tried again */
constexpr int UPLOAD_REMOVE_PAUSE_MS = 60000; /* after a failure */
constexpr int UPLOAD_REMOVE_LOOKS = 16;       /* age checks per KEEP_MS */

struct upload_removals {
	uint64_t keep_ms;
	size_t waiting;       /* segments that are LISTED or DUE ... */
	size_t due;           /* ... of them DUE */
	size_t spent;         /* entries that are ARCHIVED or DELETED */
	uint64_t bytes;       /* of those that wait, as far as the journal knows */
	uint64_t old_n;       /* manifests up to this one are older than KEEP_MS */
	uint64_t traced_n;    /* the last OLD_N whose full list was looked for ... */
	uint64_t old_full;    /* ... and that list; 0: none was found */
	uint64_t recalled_to; /* the archive is recalled up to this manifest; 0: not at all ... */
	uint64_t recalled;    /* ... with so many segments */
	uint64_t look_ms;     /* time of the next age check */
	uint64_t after_ms;    /* nothing is removed before that */
	size_t cursor;        /* in the table: no segment before it is DUE */
	bool out;             /* a deletion is in flight */
	/* The remote refused to delete superseded deltas. It is asked again at the first scan after this time. */
	uint64_t deltas_after_ms;
	bool told; /* refused deletes or versioning were reported */
};

/* After a change of the retention, nothing is deleted until its age is checked again. */
void upload_removals_set_keep(struct upload_plan *plan, uint64_t keep_ms);

/* The newest full manifest. Readers of the newest state need none before it. */
uint64_t upload_first_needed(const struct upload_plan *plan);
bool upload_awaits_deletion(enum upload_gone state);
/* Whether the entry is only needed until the next full list. */
bool upload_is_spent(enum upload_gone state);

/* The only function that changes a segment's removal state. */
void upload_set_gone(struct upload_plan *plan, struct upload_segment *segment,
		     enum upload_gone state);
/* Whether the manifest that closes this round marks SEGMENT as gone. */
bool upload_marks_gone(const struct upload_plan *plan, const struct upload_segment *segment);
/* Drops the segments that no needed manifest mentions. */
void upload_forget_gone(struct upload_plan *plan);
/* Recounts the pending deletions after the table was loaded or cleared. */
void upload_removals_restart(struct upload_plan *plan);
/* A manifest was confirmed. WAITED: deletions were already pending. */
void upload_removals_listed(struct upload_plan *plan, uint64_t now_ms, bool waited);

/* Whether deletions may be pending. */
bool upload_removals_wait(const struct upload_plan *plan);
/* Whether a deletion or age check is due. */
bool upload_removals_due(const struct upload_plan *plan, uint64_t now_ms);
/* When the next one is due; UINT64_MAX: only after an event. */
uint64_t upload_removals_wake_ms(const struct upload_plan *plan);

/* The age check: whether it is due, its step, and its result. */
bool upload_age_due(const struct upload_plan *plan, uint64_t now_ms);
void upload_age_ask(const struct upload_plan *plan, uint64_t now_ms, struct upload_step *step);
void upload_age_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_result *result);

/* Whether a full remote has refused the draft. Deletions then go on beside it. */
bool upload_draft_lacks_space(const struct upload_plan *plan);
/* The next removal; false: none now. */
bool upload_next_removal(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
void upload_removal_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_step *step,
			 const struct upload_result *result);

/* The remote refuses to delete superseded deltas. That only costs space, so uploads continue. */
void upload_deltas_refused(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_result *result);
/* That refusal still holds. */
bool upload_deltas_stay(const struct upload_plan *plan);

#endif
