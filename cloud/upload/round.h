/*
 * Scans of the local store, and upload rounds.
 *
 * A round starts with a scan, which sets each segment's goal to its durable length. The scan's root
 * may be listed only when all goals are reached. The round is open until a manifest closes it, or
 * until it turns out to have nothing new.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_ROUND_H
#define PROTOFS_CLOUD_UPLOAD_ROUND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "base/attr.h"
#include "cloud/upload/table.h"

struct buf;
struct upload_plan;

enum { UPLOAD_INTENTS_MAX = 4096 /* deltas in one record */ };

enum upload_seen {
	SEEN_HERE,
	SEEN_NOT, /* unreadable, perhaps permanently */
	SEEN_REMOVED,
};

struct upload_scan {
	struct source_root root;
	uint32_t after;                  /* segments above it are new */
	struct source_segment *segments; /* first the requested ones, then new ones */
	enum upload_seen *seen;          /* of those asked for */
	size_t asked, count, capacity;
	bool all;          /* all that are known were asked for */
	bool held_back;    /* the source has more, which no majority has yet */
	uint64_t removals; /* the source's removal count at the start */
	uint64_t began_ms;
	uint64_t since_ms; /* lower bound for the time of the new bytes */
};

struct upload_source {
	bool changed;        /* since the last scan began */
	uint64_t changed_ms; /* when it first did */
	uint64_t after_ms;   /* the next scan begins */
	uint64_t scans;      /* begun so far */
	bool looked;         /* a scan was applied: a segment that appears later was imported */
	uint64_t taken_ms;   /* when the last scan was applied */
	struct upload_scan scan;
	uint64_t removals_seen;  /* removal count at the last full scan */
	bool ask_all;            /* a full scan is needed */
	uint64_t losses;         /* losses found that the journal did not record */
	struct source_root root; /* the newest known */
	uint64_t root_behind_ms; /* since when it is newer than the chain's; 0: it is not */
};

struct upload_round {
	bool open;
	uint64_t scan; /* the scan that started it */
	uint64_t began_ms;
	struct source_root root;
	size_t left;       /* segments that have not reached their goal */
	bool intents;      /* deltas remain to be planned */
	bool lacks;        /* a segment is unreadable, so the root is withheld */
	bool missed;       /* a segment was removed before it reached its goal */
	uint64_t ended;    /* the newest scan whose round is over */
	uint64_t closed;   /* the newest one whose round is in a manifest, all of it */
	uint64_t wanted;   /* the scan whose round a caller waits for */
	uint64_t tick_ms;  /* when the last round began */
	uint64_t aimed_ms; /* when the targets were set */
};

bool upload_dirty(const struct upload_plan *plan);
bool upload_tick_due(const struct upload_plan *plan, uint64_t now_ms);
MUST_CHECK int upload_scan_prepare(struct upload_plan *plan, uint64_t now_ms);
MUST_CHECK int upload_scan_take(struct upload_plan *plan, uint64_t now_ms);
/* After a failed scan, nothing may be reported as fully uploaded until the next one. */
void upload_scan_failed(struct upload_source *source);
/* No scan begins before UNTIL_MS, unless a round is due. */
void upload_scan_pause(struct upload_source *source, uint64_t until_ms);

/* A transfer of SEGMENT has succeeded, or its goal has changed. */
void upload_note_progress(struct upload_round *round, struct upload_segment *segment);
/* Lets the round end without SEGMENT. The root may reference it, and is withheld. */
void upload_round_without(struct upload_round *round, struct upload_segment *segment);
void upload_round_close(struct upload_round *round);
/* The chain has a new manifest. CLOSES: that completes the round. */
void upload_round_listed(struct upload_plan *plan, bool closes);
/* All that the last scan saw is in the remote, so it needs no round. */
void upload_round_needless(struct upload_round *round, const struct upload_source *source);
/* The table was cleared: the round ends, and the next scan begins with the first segment. */
void upload_round_forget(struct upload_round *round, struct upload_source *source);
/* SEGMENT cannot be read here any more. If it was removed, the next scan tells. */
void upload_note_unreadable(struct upload_plan *plan, struct upload_segment *segment);
/*
 * During a long round, raises the targets once per interval, so that newer bytes are uploaded and
 * listed too. Only the root waits for the round's end.
 */
void upload_aim_again(struct upload_plan *plan, uint64_t now_ms);
/* Plans the next deltas and writes their journal RECORD. Returns 1, or 0 if there are none. */
MUST_CHECK int upload_intents_prepare(struct upload_plan *plan, struct buf *record);

#endif
