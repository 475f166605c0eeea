/*
 * What is known of the source, and the round under way: what has to be in the place before its root may be listed.
 *
 * A round begins with a scan, each segment's goal being what was durable then. It is open until a manifest closes it, or
 * until it turns out to have nothing new.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_SNAPSHOT_H
#define PROTOFS_CLOUD_UPLOAD_SNAPSHOT_H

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
	SEEN_NOT, /* nothing can be read of it, perhaps for ever */
	SEEN_REMOVED,
};

struct upload_scan {
	struct source_root root;
	uint32_t after;                  /* segments above it are new */
	struct source_segment *segments; /* those asked for; then those new */
	enum upload_seen *seen;          /* of those asked for */
	size_t asked, count, capacity;
	bool all;          /* all that are known were asked for */
	bool held_back;    /* the source has more, which no majority has yet */
	uint64_t removals; /* that the source had told of when it began */
	uint64_t began_ms;
	uint64_t since_ms; /* what is new came at this time at the earliest */
};

struct upload_source {
	bool changed;        /* since the last scan began */
	uint64_t changed_ms; /* when it first did */
	uint64_t after_ms;   /* the next scan begins */
	uint64_t scans;      /* begun so far */
	bool looked;         /* one was taken over: what is not here now, and comes, is copied in */
	uint64_t taken_ms;   /* when the last one was */
	struct upload_scan scan;
	uint64_t removals_seen;  /* after so many, all that are known were asked for */
	bool ask_all;            /* that has to be done again */
	uint64_t losses;         /* how often a scan has met a loss that the journal did not know */
	struct source_root root; /* the newest known */
	uint64_t root_behind_ms; /* since when it is newer than the chain's; 0: it is not */
};

struct upload_round {
	bool open;
	uint64_t scan; /* that it is of */
	uint64_t began_ms;
	struct source_root root;
	size_t left;       /* segments that have not reached their goal */
	bool intents;      /* deltas are to be looked for */
	bool lacks;        /* bytes of a broken segment, and so the root, stay here */
	bool missed;       /* one was removed before all was there that the round needs of it */
	uint64_t ended;    /* the newest scan whose round is over */
	uint64_t closed;   /* the newest one whose round is in a manifest, all of it */
	uint64_t wanted;   /* the scan whose round somebody waits for */
	uint64_t tick_ms;  /* when the last one began */
	uint64_t aimed_ms; /* targets are what was durable then */
};

bool upload_dirty(const struct upload_plan *plan);
bool upload_tick_due(const struct upload_plan *plan, uint64_t now_ms);
MUST_CHECK int upload_scan_prepare(struct upload_plan *plan, uint64_t now_ms);
MUST_CHECK int upload_scan_take(struct upload_plan *plan, uint64_t now_ms);
/* What a scan did not bring is not known: nobody may be told that all is in the place before the next one. */
void upload_scan_failed(struct upload_source *source);
/* No scan begins before UNTIL_MS, unless a round is due. */
void upload_scan_pause(struct upload_source *source, uint64_t until_ms);

/* A transfer of SEGMENT has succeeded, or its goal has changed. */
void upload_note_progress(struct upload_round *round, struct upload_segment *segment);
/* SEGMENT cannot get there: others do not wait for it, but the root, which may rely on it, stays here. */
void upload_snapshot_without(struct upload_round *round, struct upload_segment *segment);
void upload_snapshot_close(struct upload_round *round);
/* The chain has a new manifest. CLOSES: that completes the round. */
void upload_snapshot_listed(struct upload_plan *plan, bool closes);
/* All that the last scan saw is in the place, so it needs no round. */
void upload_snapshot_needless(struct upload_round *round, const struct upload_source *source);
/* The table was cleared: the round ends, and the next scan begins with the first segment. */
void upload_snapshot_forget(struct upload_round *round, struct upload_source *source);
/* SEGMENT cannot be read here any more. If it was removed, the next scan tells. */
void upload_note_away(struct upload_plan *plan, struct upload_segment *segment);
/*
 * What came since a long snapshot began goes up once an interval, too, and is listed: only the root waits for the
 * end of it.
 */
void upload_aim_again(struct upload_plan *plan, uint64_t now_ms);
/* Marks intents and makes RECORD of them. 0: there are none; 1. */
MUST_CHECK int upload_intents_prepare(struct upload_plan *plan, struct buf *record);

#endif
