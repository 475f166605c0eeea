/*
 * Scans of the local store, and upload rounds.
 *
 * A round copies one recovery point. Its opening scan pins the point and sets each segment's goal.
 * The root, the tree's log and removals are listed only when all goals are reached. The round is
 * open until a manifest closes it, or until it turns out to have nothing new.
 *
 * The pin is released during a failure, and renewed afterwards. If a segment was deleted before it
 * reached its goal, the point can never be whole, and a new round replaces the open one.
 * So it does if pinned segments were deleted, and a new point needs less upload than the rest of the old.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_PLAN_ROUND_H
#define PROTOFS_CLOUD_UPLOAD_PLAN_ROUND_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/segment_source.h>

#include "cloud/upload/plan/table.h"

struct buf;
struct upload_plan;

constexpr int UPLOAD_INTENTS_MAX = 4096 /* deltas in one record */;

enum upload_seen {
	SEEN_HERE,
	SEEN_NOT,     /* unreadable, perhaps permanently */
	SEEN_RETIRED, /* removed, but pinned */
	SEEN_REMOVED,
};

static inline bool upload_is_readable(enum upload_seen seen)
{
	return seen == SEEN_HERE || seen == SEEN_RETIRED;
}

/* Whether a scan takes a new point, and why. */
enum upload_pin {
	PIN_KEEP,
	PIN_START, /* for a table's first scan, to date the backlog */
	PIN_OPEN,  /* for a new round */
	PIN_RENEW, /* for what is left of the open round */
};

/* The segments that the source has removed since the last scan. */
struct upload_removed {
	uint64_t cursor; /* in the source's changes */
	bool known;      /* otherwise only a scan of all segments finds them */
	struct uuid *uuids;
	size_t count, capacity;
};

struct upload_scan {
	enum upload_pin pin;
	uint64_t point_ns;    /* of the new point, if any */
	uint64_t isolated_ms; /* as in struct uploader_member */
	uint32_t point_last;
	struct source_root root;
	uint64_t first_root;
	uint32_t after; /* segments above it are new */
	/* First the requested ones, then new ones. LENGTH is what a point needs of each. */
	struct source_segment *segments;
	enum upload_seen *seen; /* for each requested segment */
	size_t asked, count, capacity;
	struct segment_ranges lost;
	bool all;          /* all known segments were requested */
	bool held_back;    /* the source has more, which no majority has yet */
	uint64_t removals; /* the source's removal count at the start */
	struct upload_removed removed;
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
	uint64_t removals_seen;  /* removal count at the last scan that missed none */
	uint64_t cursor;         /* of the last scan that was applied */
	bool ask_all;            /* a full scan is needed */
	uint64_t losses;         /* losses found that the journal did not record */
	struct source_root root; /* the newest known */
	uint64_t first_root;     /* the oldest retained one; 0: none, or unknown */
	bool pinned;             /* a point may be held */
	bool closing;            /* the store is about to close, so no writer may wait for a pin */
	uint64_t behind_ms;  /* time of the oldest change that the remote's point lacks; 0: none */
	uint64_t earlier_ms; /* the age that it already had when the session began */
};

struct upload_round {
	bool open;
	uint64_t scan; /* the scan that started it */
	uint64_t began_ms;
	uint64_t point_ns;
	uint64_t later_ms; /* time of the first change after the point; 0: none yet */
	struct source_root root;
	size_t left;       /* segments that have not reached their goal */
	bool carried;      /* the draft has what they lack (carry.h) */
	bool intents;      /* deltas remain to be planned */
	bool lacks;        /* a segment is unreadable, so the root is withheld */
	bool missed;       /* a segment was deleted before it reached its goal */
	unsigned replaced; /* rounds that gave way to a cheaper one since the last was closed */
	uint64_t ended;    /* the newest scan whose round is over */
	uint64_t closed;   /* the newest scan whose round a manifest lists completely */
	uint64_t wanted;   /* the scan whose round a caller waits for */
	uint64_t tick_ms;  /* when the last round began */
	uint64_t aimed_ms; /* when the targets were set */
};

bool upload_dirty(const struct upload_plan *plan);
bool upload_tick_due(const struct upload_plan *plan, uint64_t now_ms);
/* Whether a round is due, or the open one needs its pin again. */
bool upload_scan_due(const struct upload_plan *plan, uint64_t now_ms);
/* From now on, rounds hold no pin. */
void upload_disable_pins(struct upload_source *source);
/* True if the pin must be released now, which the caller does. */
bool upload_unpin_take(struct upload_plan *plan);
/* The age of the oldest scanned change that the remote's newest whole point lacks. */
uint64_t upload_lag_ms(const struct upload_plan *plan, uint64_t now_ms);
[[nodiscard]] int upload_scan_prepare(struct upload_plan *plan, uint64_t now_ms);
[[nodiscard]] int upload_scan_take(struct upload_plan *plan, uint64_t now_ms);
/* After a failed scan, nothing may be reported as fully uploaded until the next one. */
void upload_scan_failed(struct upload_source *source);
/* No scan begins before UNTIL_MS, unless a round is due. */
void upload_scan_pause(struct upload_source *source, uint64_t until_ms);

/* A transfer of SEGMENT has succeeded, or its goal has changed. */
void upload_note_progress(struct upload_round *round, struct upload_segment *segment);
/* Lets the round end without SEGMENT. The root may reference it, and is withheld. */
void upload_round_without(struct upload_round *round, struct upload_segment *segment);
/* Whether the open round has uploaded, or its draft carries, all that it can of its point. */
bool upload_round_reached(const struct upload_round *round);
void upload_round_close(struct upload_plan *plan);
/* All that the last scan saw is in the remote, so it needs no round. */
void upload_round_skip(struct upload_round *round, const struct upload_source *source);
/* The table was cleared: the round ends, and the next scan begins with the first segment. */
void upload_round_forget(struct upload_round *round, struct upload_source *source);
/* SEGMENT has become unreadable. The next scan finds out whether it was removed. */
void upload_note_unreadable(struct upload_plan *plan, struct upload_segment *segment);
/*
 * During a long round, raises the targets once per interval, so that newer bytes are uploaded and
 * listed too. The root and the tree's log wait for the round's end.
 */
void upload_raise_targets(struct upload_plan *plan, uint64_t now_ms);
/* Plans the next deltas and writes their journal RECORD. Returns 1, or 0 if there are none. */
[[nodiscard]] int upload_intents_prepare(struct upload_plan *plan, struct buf *record);

#endif
