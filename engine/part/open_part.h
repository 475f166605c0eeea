/*
 * The open part of a segment: bytes wait in memory until a commit has written them, together with
 * one entry of the commit table (format.h), and flushed the file once. A small commit may go to
 * the intent log instead (intent.h). A checkpoint, or the next ordinary commit, then places it.
 *
 * Offsets in this file are physical: from the start of the part.
 *
 *     0 ........ buffered ........ durable ........ accepted ........ reserved ........ data_size
 *     on disk    on disk + memory            memory only      promised by the file system
 *
 * Invariants:
 *  1. buffered <= placed <= durable <= accepted <= reserved <= data_size; buffered is page-aligned.
 *  2. Buffered bytes below accepted never change, and are freed only once placed.
 *  3. At most one commit is prepared at a time, by the owner of the COMMITTING latch.
 *  4. No block is in flight twice: writeback starts after the commit in flight, and a commit
 *     waits for the writeback slice in flight. Only records are written beside a checkpoint.
 *  5. Pre-zeroing never touches a block below ZEROED, nor a commit one above it while ZEROING is
 *     set. The same holds for TABLE_ZEROED and TABLE_ZEROING.
 *  6. A part is ended, replaced or removed only with no slice in flight, so no late write can
 *     reach a sealed part or a successor with the same name.
 *
 * Functions that need the segment's lock do no I/O. The others run without it, under the latch
 * APPENDING (open_part_open, open_part_reserve), COMMITTING (open_part_commit_build), or on a slice (open_part_zero_write).
 */
#ifndef PROTOFS_ENGINE_PART_OPEN_PART_H
#define PROTOFS_ENGINE_PART_OPEN_PART_H

#include "base/segment_ranges.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/part/checksums.h"
#include "engine/part/frame_sizes.h"
#include "engine/part/intent.h"
#include "engine/part/pool.h"
#include "engine/part/recent.h"

constexpr int OPEN_PART_PENDING_MAX = 16 << 20; /* bytes of one part that wait for the disk */
constexpr int OPEN_PART_UNPLACED_MAX = 3 << 20; /* bytes that wait for a checkpoint */
constexpr int OPEN_PART_CHUNKS_MAX =
	(OPEN_PART_PENDING_MAX + OPEN_PART_UNPLACED_MAX) / POOL_CHUNK_SIZE + 3;
constexpr int OPEN_PART_PAGES_MAX = OPEN_PART_CHUNKS_MAX * RECENT_CHUNK_PAGES; /* in its chunks */
/* Bounds of the preallocation window, which grows with the part. */
constexpr int OPEN_PART_WINDOW_MIN = 64 << 10;
constexpr int OPEN_PART_WINDOW = 16 << 20;
constexpr int OPEN_PART_ZERO_SLICE = 2 << 20; /* one slice at a time: a commit waits for no more */
constexpr int OPEN_PART_ZERO_AHEAD_MAX = 4 << 20;
/* The same for each copy of the table. */
constexpr int OPEN_PART_TABLE_WINDOW_MIN = 16 << 10;
constexpr int OPEN_PART_TABLE_WINDOW = 256 << 10;
constexpr int OPEN_PART_AHEAD_MIN =
	1 << 20; /* pending bytes from which data are written before their commit */
constexpr int OPEN_PART_AHEAD_SLICE = 4 << 20;
constexpr int OPEN_PART_SMALL_COMMIT = 128
				       << 10;    /* commits up to this size gain from pre-zeroing */
constexpr int OPEN_PART_INTENT_COMMITS_MIN = 64; /* before an intent log is worth its zeros */

/* A part passes through these in order, or falls back to the first if the zeros fail. */
enum open_part_intent {
	OPEN_PART_INTENT_NEVER,
	OPEN_PART_INTENT_ALLOWED,
	OPEN_PART_INTENT_ZEROING,
	OPEN_PART_INTENT_ZEROED, /* the next commit announces it */
	OPEN_PART_INTENT_ACTIVE,
};

/* A slice to pre-zero. Table and intent log have two halves, and OFFSET is within each. */
struct open_part_zeros {
	enum { OPEN_PART_ZERO_DATA, OPEN_PART_ZERO_TABLE, OPEN_PART_ZERO_INTENT } area;
	uint64_t offset, size;
};

struct open_part {
	struct disk *disk;
	struct pool *pool;
	struct recent *recent; /* nullptr if it was recovered */
	struct disk_file *file;
	struct part_geometry geometry;
	uint64_t window; /* the largest preallocation */
	struct uuid segment;
	uint32_t number; /* of the segment */
	uint64_t start;  /* stream offset of physical 0 */
	uint64_t tag;
	uint32_t epoch;
	struct segment_ranges
		gaps; /* corrupt commits that open_part_recover() has passed; never read */
	struct intent_map logged; /* the records that open_part_recover() has found */

	/* Under the segment's lock. */
	uint64_t buffered, durable, accepted, reserved;
	uint64_t capacity; /* the data area, less any intent log */
	enum open_part_intent intent;
	uint64_t placed;         /* durable bytes from here on are only in the intent log */
	uint32_t placed_entries; /* the same for slots */
	bool checkpointing;
	uint64_t zeroed;                       /* data blocks below are written */
	uint64_t table_reserved, table_zeroed; /* preallocated and zeroed bytes per table copy */
	bool table_zeroing;                    /* a window from TABLE_ZEROED on is being written */
	bool zeros_failed;                     /* pre-zeroing failed and is disabled */
	bool zeroing;                          /* [zero_from, zero_to) is being written */
	uint64_t zero_from, zero_to;
	bool zero_whole;           /* in one request */
	uint64_t commit_size_mean; /* of the last few commits */
	bool small_commits;        /* the last commit was small, so pre-zeroing pays */
	uint64_t zero_credit;      /* how far ahead it pays; see open_part_zero_account() */
	/* Blocks past DURABLE that are written back, but not yet flushed or in an entry. */
	uint64_t ahead_from, ahead_to;
	bool ahead_writing; /* a slice from AHEAD_TO is in flight */
	bool recovered; /* by open_part_recover: its bytes were just read, they are in the page cache */
	uint32_t entries; /* slots taken */
	uint8_t *chunks[OPEN_PART_CHUNKS_MAX];
	unsigned chunk_count;
	uint64_t chunk_base; /* physical offset of chunks[0]; a multiple of a block */
	uint8_t *tail;       /* replaces the chunks while idle: bytes [buffered, durable) */
	uint64_t seen_accepted, seen_ms; /* the flusher's: when it last saw the part grow */
	uint64_t begun_ms;               /* the sealer's: when it first saw durable bytes */
	uint64_t recorded;               /* DURABLE at its last record in the catalogue */
	uint32_t *first; /* per page: offset of its first frame - start + INDEX_BIAS, or INDEX_NO_FRAME */
	struct part_checksums
		*sums; /* of the durable bytes; advanced by the committer, see checksums.h */
	struct frame_sizes frames; /* of the accepted bytes */
	/* While RECENT is enabled: the checksum of each page as it became full, by page modulo the size. */
	struct hash filled[OPEN_PART_PAGES_MAX];

	/* Of the one commit in flight. */
	struct iovec iov[OPEN_PART_CHUNKS_MAX + 3]; /* all its blocks */
	int iov_count;
	size_t iov_skip;           /* bytes of them that precede COMMIT_FROM */
	bool is_record, announces; /* it goes to the intent log; its entry says that there is one */
	int head_count,
		tail_start; /* of these, what is not written ahead: [0, head) and [tail, count) */
	uint64_t tail_offset;
	/* The record, or a copy of the last, partial data block: appends go on in its chunk meanwhile. */
	uint8_t *block;
	uint8_t *slots; /* the tables' entries, from the block of PLACED_ENTRIES on */
	struct iovec table_iov;
	struct hash_stream *entry_hash;

	/* Of the one slice of data that is written ahead. */
	struct iovec ahead_iov[OPEN_PART_AHEAD_SLICE / POOL_CHUNK_SIZE + 1];
	uint64_t ahead_size;

	uint64_t commit_from, commit_to;
};

/* Where a new part begins. */
struct open_part_origin {
	const struct part_geometry *geometry;
	const struct uuid *segment;
	uint32_t number; /* of the segment */
	struct recent *recent;
	uint64_t start;
	uint32_t epoch;
	const void *head; /* see part_checksums_new */
	uint64_t window;  /* the largest preallocation; smaller on a nearly full disk */
	enum engine_class class;
};

/* The preallocation window for a store with BYTES left, small enough for many open parts. */
uint64_t open_part_window(uint64_t bytes);

/*
 * Makes the file of a new part and all that its first commit needs, durably, but not yet the
 * catalogue's record. -ENOSPC and the disk's errors; ERR says what failed.
 */
[[nodiscard]] int open_part_open(struct disk *disk, struct pool *pool,
				 const struct open_part_origin *origin, struct reterr *err,
				 struct open_part **ret);
/*
 * Scans a part that a crash left open, without writing, and serves reads until it is sealed.
 * Advances FRAMES to the end of the part. SCAN reports torn and corrupt entries.
 *
 * With PASS_GAPS, it goes on after a corrupt commit whose end is known. The part's checksums then
 * cover corrupt bytes, so it must never be sealed.
 */
struct part_scan;
[[nodiscard]] int open_part_recover(struct disk *disk, struct pool *pool, struct part_scan *scan,
				    const void *head, bool pass_gaps, struct frame_scan *frames,
				    struct open_part **ret);
/*
 * Rewrites and flushes the last commit of a recovered part. If its flush failed before the crash,
 * it exists only in the page cache. Earlier commits are known to be flushed. Also replays the
 * intent log.
 */
[[nodiscard]] int open_part_rewrite_last(struct open_part *open_part);
void open_part_free(
	struct open_part
		*open_part); /* accepts nullptr; closes the file, drops what is not durable */

/* Segment locked: the disk space that the part occupies. */
uint64_t open_part_disk_size(const struct open_part *open_part);
/* Segment locked: whether SIZE more bytes can be accepted at once. */
bool open_part_fits(const struct open_part *open_part, uint64_t size);
/* Segment locked: whether the part has the capacity and table slots for SIZE more bytes. */
bool open_part_has_space(const struct open_part *open_part, uint64_t size);
/* Segment locked: adds chunks until SIZE more bytes fit in memory. -EAGAIN the pool is empty; -ENOMEM. */
[[nodiscard]] int open_part_buffer(struct open_part *open_part, uint64_t size);
/* The request to open_part_reserve, and its result. */
struct open_part_reservation {
	uint64_t data_from, table_from; /* current values; pre-zeroing may raise them */
	uint64_t data, table;           /* new values of reserved and table_reserved */
};
/* Segment locked: what SIZE more bytes need. */
struct open_part_reservation open_part_reservation_for(const struct open_part *open_part,
						       uint64_t size);
/* Reserves it, and a window beyond if that can be had. -ENOSPC. */
[[nodiscard]] int open_part_reserve(struct open_part *open_part,
				    struct open_part_reservation *wanted);
/* Segment locked */
void open_part_reserved(struct open_part *open_part, const struct open_part_reservation *got);
/* Segment locked: copies SIZE bytes, which must fit. */
void open_part_accept(struct open_part *open_part, const void *data, size_t size);
/* Segment locked: a frame with a payload of SIZE bytes begins at stream OFFSET. */
void open_part_note_frame(struct open_part *open_part, uint64_t offset, uint64_t size);
/* Segment locked: where the bytes in memory begin: at BUFFERED, or whole pages before it. */
uint64_t open_part_memory_start(const struct open_part *open_part);
/* Segment locked: copies bytes [offset, offset + size) from memory; they must lie in [open_part_memory_start, accepted). */
void open_part_copy(const struct open_part *open_part, void *data, size_t size, uint64_t offset);
/* Segment locked: whether the pages of that range that lie below BUFFERED match their checksums. */
bool open_part_memory_is_intact(const struct open_part *open_part, size_t size, uint64_t offset);
/* Segment locked: gives up the first chunk. Its pages below BUFFERED go to RECENT. */
void open_part_retire_chunk(struct open_part *open_part);
/*
 * Segment locked: frees the chunks, and keeps a copy from BUFFERED on, when the part is idle or ended, or memory is
 * short. No effect while bytes are pending, or during a checkpoint.
 */
void open_part_shrink(struct open_part *open_part);
/* Segment locked: drops the pending bytes after they have moved to another part. */
void open_part_forget_pending(struct open_part *open_part);

/* Segment locked: whether a checkpoint, or a slice of zeros or data, blocks a commit. */
bool open_part_ahead_in_the_way(const struct open_part *open_part);
/* Segment locked: whether any of those is in flight. */
bool open_part_ahead_busy(const struct open_part *open_part);

/* Segment locked: fixes what the commit covers: [durable, accepted), which must not be empty. */
void open_part_commit_prepare(struct open_part *open_part);
/* Fills JOB with the writes of the prepared commit. */
void open_part_commit_build(struct open_part *open_part, struct disk_job *job);
/* After JOB succeeded, before open_part_commit_done: checksums the newly durable bytes. */
void open_part_commit_checksum(struct open_part *open_part);
/* Segment locked: the commit's bytes are durable. */
void open_part_commit_done(struct open_part *open_part);

/* Writes the commits that are only in the intent log to the data area and the tables. */
struct open_part_checkpoint {
	uint64_t to;
	uint32_t entries;
	bool whole;    /* in one request */
	uint8_t *copy; /* of the blocks that may change meanwhile */
	struct iovec iov[OPEN_PART_UNPLACED_MAX / POOL_CHUNK_SIZE + 3], table_iov;
	/* Data, then tables. A lone write is synchronous, so it cannot land after a killed process's replay. */
	struct disk_job jobs[2];
};
/* Segment locked: whether the intent log is filling up. */
bool open_part_checkpoint_wanted(const struct open_part *open_part);
/* Segment locked, with no checkpoint or ordinary commit in flight. -ENOMEM. */
[[nodiscard]] int open_part_checkpoint_latch(struct open_part *open_part,
					     struct open_part_checkpoint *ret);
/* Segment locked: RESULT of open_part_write_aside(). */
void open_part_checkpoint_done(struct open_part *open_part, struct open_part_checkpoint *checkpoint,
			       int result);
/*
 * Runs JOBS in turn, through a descriptor of their own. Writeback errors are reported once per
 * descriptor, and a commit must not miss one. WHOLE: not in slices.
 */
[[nodiscard]] int open_part_write_aside(const struct open_part *open_part, struct disk_job *jobs,
					size_t count, bool whole);

/* Segment locked: whether so much is pending that data should be written before their commit. */
bool open_part_data_ahead_wanted(const struct open_part *open_part, bool committing);
/* Segment locked: latches the next writeback slice. COMMITTING: a commit is in flight. */
void open_part_data_ahead_latch(struct open_part *open_part, bool committing, struct disk_job *job);
/* Segment locked: RESULT of JOB, which the caller has submitted. */
void open_part_data_ahead_done(struct open_part *open_part, const struct disk_job *job, int result);

/*
 * Segment locked: a commit has succeeded. A small one in place lets pre-zeroing run OPEN_PART_SMALL_COMMIT further
 * ahead, and a large one takes its size back, so that a bulk load is not written twice.
 */
void open_part_zero_account(struct open_part *open_part);
/* Segment locked: whether zero-writing should go on now: it starts again when half of the window is used up. */
bool open_part_zero_wanted(const struct open_part *open_part);
/* Segment locked: latches the next slice to zero-write. False if there is none. */
bool open_part_zero_latch(struct open_part *open_part, struct open_part_zeros *ret);
[[nodiscard]] int open_part_zero_write(const struct open_part *open_part,
				       const struct open_part_zeros *slice);
/* Segment locked */
void open_part_zero_done(struct open_part *open_part, const struct open_part_zeros *slice,
			 int result);

#endif
