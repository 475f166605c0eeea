/*
 * What leaves the place: the objects of removed segments, and manifests from which no reader begins any more.
 *
 * A manifest lists a removed segment as gone if it closes a round that began after the removal, and if nothing was removed
 * that this round should have brought. Then what took the segment's place is there. Its objects stay for KEEP_MS more, so that
 * clones of earlier manifests remain whole. The same holds for manifests before the last full list.
 *
 * How old a manifest is tells the place itself, by the times of two of its objects. So neither a restart, nor a lost
 * journal, nor this machine's clock makes anything go too early.
 *
 * Removal is never in the way: one request at a time, if nothing is to be uploaded. If it fails, it waits.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_REMOVE_H
#define PROTOFS_CLOUD_UPLOAD_REMOVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cloud/upload/table.h"

struct upload_plan;
struct upload_result;
struct upload_step;

enum {
	UPLOAD_REMOVE_MAX = 1000,       /* objects in one step; S3 deletes so many in one request */
	UPLOAD_DELETE_MS = 600000,      /* until deletions that were refused are tried again */
	UPLOAD_REMOVE_PAUSE_MS = 60000, /* after a failure */
	UPLOAD_REMOVE_LOOKS = 16,       /* at the age of manifests, while KEEP_MS goes by */
};

/* The index of a step that removes manifests, not a segment. */
#define UPLOAD_MANIFESTS UINT32_MAX

struct upload_removals {
	uint64_t keep_ms;
	size_t waiting;    /* segments that are LISTED or DUE ... */
	size_t due;        /* ... of them DUE */
	uint64_t bytes;    /* of those that wait, as far as the journal knows */
	uint64_t old_n;    /* manifests up to this one are older than KEEP_MS */
	uint64_t first;    /* no manifest before this one is left; 0: nobody has looked */
	uint64_t look_ms;  /* when to ask again how old they are */
	uint64_t after_ms; /* nothing is removed before that */
	size_t cursor;     /* in the table: no segment before it is DUE */
	bool out;          /* a step is */
	/* The place refused to delete superfluous deltas. It is asked again at the first scan after this time. */
	uint64_t deltas_after_ms;
	bool told; /* that the place refuses, or keeps old versions */
};

/* Moves SEGMENT to STATE: nobody else does. */
void upload_set_gone(struct upload_plan *plan, struct upload_segment *segment,
		     enum upload_gone state);
/* The manifest that closes the snapshot says that SEGMENT is gone. */
bool upload_goes(const struct upload_plan *plan, const struct upload_segment *segment);
/* Takes those out of the table that no reader hears of any more. */
void upload_forget_gone(struct upload_plan *plan);
/* The table was loaded or cleared: begins anew, and counts the removed segments that are still in the place. */
void upload_removals_restart(struct upload_plan *plan);
/* A manifest was confirmed. WAITED: something had waited for its removal before. */
void upload_removals_listed(struct upload_plan *plan, uint64_t now_ms, bool waited);

/* Something waits for its removal, or may. */
bool upload_removals_wait(const struct upload_plan *plan);
/* There is something to do for it now. */
bool upload_removals_due(const struct upload_plan *plan, uint64_t now_ms);
/* When there will be; UINT64_MAX: never, without an event. */
uint64_t upload_removals_wake_ms(const struct upload_plan *plan);

/* Asking how old manifests are: the question, and what follows from the answer. */
bool upload_age_due(const struct upload_plan *plan, uint64_t now_ms);
void upload_age_ask(const struct upload_plan *plan, uint64_t now_ms, struct upload_step *step);
void upload_age_told(struct upload_plan *plan, uint64_t now_ms, const struct upload_result *result);

/* The next removal; false: none now. */
bool upload_next_removal(struct upload_plan *plan, uint64_t now_ms, struct upload_step *ret);
void upload_removal_done(struct upload_plan *plan, uint64_t now_ms, const struct upload_step *step,
			 const struct upload_result *result);

/* The place refuses to delete superfluous deltas. They cost space, and nothing else: uploading goes on. */
void upload_deltas_refused(struct upload_plan *plan, uint64_t now_ms,
			   const struct upload_result *result);
/* That refusal still holds. */
bool upload_deltas_stay(const struct upload_plan *plan);

#endif
