/*
 * Decides how fast bulk work may use a disk while programs commit. It does no I/O and takes no
 * lock, and time is an input. share.c connects it to a disk.
 *
 * A commit is "contended" if a long transfer was in flight beside it. If most of those take a
 * quarter longer than the other commits, or a third take twice as long, the transfers have saturated
 * the disk. Their bytes, divided by the time for which any was in flight, are then its capacity. A
 * higher speed may be a burst, which a cloud disk cannot sustain, so the estimate rises quickly only
 * in the second case.
 *
 * While contended commits are frequent, bulk work is admitted at half of the capacity. Time that
 * the work spends outside its transfers never lowers the estimate.
 */
#ifndef PROTOFS_ENGINE_DISK_PACER_H
#define PROTOFS_ENGINE_DISK_PACER_H

#include <stdint.h>

constexpr int PACER_RATE_MIN = 16 << 20; /* bytes a second */
constexpr int PACER_DELAY_MAX_US = 500000;

/* All zeros is a new pacer. */
struct pacer {
	uint64_t capacity;     /* bytes a second; 0 until transfers have slowed commits */
	uint64_t slowed_at;    /* the speed in the last sample, if it slowed commits; else 0 */
	uint64_t latency_us;   /* moving average of the commits that were not contended */
	uint64_t contended_us; /* each contended commit moves this time further ahead */
	uint64_t admitted_us;  /* the work that has been admitted lasts until then */

	unsigned transfers;  /* in flight */
	uint64_t changed_us; /* when one last began, advanced or ended */
	struct pacer_sample {
		uint64_t bytes, busy_us;
		uint64_t commits;                      /* the contended ones */
		uint64_t slow_commits, queued_commits; /* took a quarter longer; twice as long */
	} sample;
};

/* NOW_US never decreases from one call to the next. */
void pacer_begin_transfer(struct pacer *pacer, uint64_t now_us);
/* SIZE is what the transfer has moved since its beginning, or since its last progress. */
void pacer_note_progress(struct pacer *pacer, uint64_t now_us, uint64_t size);
void pacer_end_transfer(struct pacer *pacer, uint64_t now_us, uint64_t size);
void pacer_note_commit(struct pacer *pacer, uint64_t now_us, uint64_t began_us);
/* Notes the fsync of a large file. The short commits that come with it are part of the bulk work. */
void pacer_note_bulk_commit(struct pacer *pacer);

/* Admits SIZE bytes of bulk work, and returns how long they must wait. */
uint64_t pacer_admit_us(struct pacer *pacer, uint64_t now_us, uint64_t size);

#endif
