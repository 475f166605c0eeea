/*
 * Creates and opens the root log. format.c has the format and the invariants.
 *
 * A binary search finds a valid record followed by an invalid slot. The rest of the file is then
 * scanned, because corruption may have misled the search. Old records are left to root_log_check.
 *
 * An unreadable block makes the log read-only. If it directly follows the last readable record, it
 * may hide a newer root, and the older one must not be served instead (`unreadable`).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "engine/rootlog/root_log.h"
#include "engine/rootlog/state.h"

constexpr int CHUNK_SIZE = 64 << 10;
constexpr int TAIL_RECORDS = 64; /* newest records whose hash chain each open checks */
constexpr int SEARCH_MAX = ROOT_LOG_FILE_RECORDS; /* how far back to seek a valid record */
constexpr int LIST_MAX = 2 * ROOT_LOG_FILES_MAX;
constexpr int TRACE_MIN = 16; /* bytes */

int root_log_put_empty(struct disk *disk)
{
	char path[ROOT_LOG_PATH_SIZE];
	struct disk_file *file;
	int r = disk_open(disk, root_log_path(1, path), DISK_WRITE | DISK_CREATE | DISK_DIRECT,
			  &file);
	if (r < 0)
		return r;
	r = disk_reserve(file, 0, ROOT_LOG_WINDOW_SIZE);
	if (r == 0)
		r = root_log_write_zeros(file, 0, ROOT_LOG_WINDOW_SIZE);
	disk_close(file);
	if (r == 0)
		r = root_log_write_kept(disk, &(struct root_log_kept){.first = 1});
	return r < 0 ? r : disk_sync_dir(disk, "");
}

int root_log_create(struct disk *disk)
{
	int r = disk_mkdir(disk, ROOT_LOG_DIR);
	return r < 0 ? r : root_log_put_empty(disk);
}

/* ---- The files ---- */

struct listing {
	struct root_log *log;
	size_t names;
};

static int list_name(void *arg, const char *name, bool is_dir)
{
	struct listing *listing = arg;
	uint64_t first;
	if (listing->names++ >= LIST_MAX)
		return -E2BIG;
	if (is_dir || root_log_parse_name(name, &first) < 0)
		return 0;
	return root_log_add_file(listing->log, first);
}

/* Lists the log's files in order. */
static int load_files(struct root_log *log, struct reterr *err)
{
	struct listing listing = {.log = log};
	int r = disk_list(log->disk, ROOT_LOG_DIR, list_name, &listing);
	if (r < 0)
		return reterr_set(err, r, "cannot list %s: %s", ROOT_LOG_DIR, strerror(-r));
	if (log->file_count == 0)
		return reterr_set(err, -EBADMSG, "%s contains no root log file", ROOT_LOG_DIR);
	SORT(log->firsts, log->file_count, compare_u64);
	return 0;
}

static int load_kept(struct root_log *log, struct reterr *err)
{
	uint8_t bytes[ROOT_LOG_KEPT_SIZE];
	struct disk_file *file;
	size_t size = 0;
	int r = disk_open(log->disk, ROOT_LOG_KEPT_PATH, DISK_READ, &file);
	if (r == 0) {
		r = disk_read_around(file, bytes, sizeof(bytes), 0, &size, nullptr);
		disk_close(file);
	}
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot read %s: %s", ROOT_LOG_KEPT_PATH, strerror(-r));
	if (r == 0)
		r = root_log_decode_kept((struct slice){.data = bytes, .size = size}, &log->kept);
	if (r < 0) {
		log->kept_lost = true;
		/* Fall back to keeping every record. */
		log->kept = (struct root_log_kept){.first = log->file_count ? log->firsts[0] : 1};
		return reterr_set(err, -EBADMSG, "%s is %s", ROOT_LOG_KEPT_PATH,
				  r == -ENOENT ? "missing" : "damaged at byte 0");
	}
	return 0;
}

/*
 * Checks that no file is missing. Pruned files may or may not exist, since an unlink can fail or be
 * undone by a crash.
 */
static int check_gaps(const struct root_log *log, struct reterr *err)
{
	uint64_t missing = 0;

	if (log->file_count && log->firsts[0] > log->kept.first)
		missing = log->kept.first;
	for (size_t i = 1; i < log->file_count && missing == 0; i++)
		if (log->firsts[i] > log->kept.first &&
		    log->firsts[i] - log->firsts[i - 1] > ROOT_LOG_FILE_RECORDS)
			missing = log->firsts[i] - 1;
	return missing == 0 ? 0
			    : reterr_set(err, -EBADMSG,
					 "%s: the file that held root %" PRIu64 " is missing",
					 ROOT_LOG_DIR, missing);
}

/* ---- The end ---- */

/* The state of the search for a file's last valid record. */
struct tail {
	struct disk_file *file;
	uint64_t first;
	uint64_t from; /* slots below it are pruned and ignored */
	uint64_t slots;
	struct root_log_entry last; /* the highest valid record; seq 0 if there is none */
	uint64_t damaged;           /* the first seq that should verify and does not; 0 none */
	bool traces;                /* remains of a record follow it */
	uint64_t unreadable;        /* the first unreadable seq, or 0 */
	bool next_unreadable;       /* the slot after `last` is unreadable */
	bool next_used;             /* that slot is not blank */
};

static bool audit(const struct tail *tail, uint64_t slot, struct slice bytes,
		  struct root_log_entry *ret)
{
	return root_log_decode(bytes, ret) == 0 && ret->record.root.seq == tail->first + slot;
}

/* 1 valid, 0 not, or the disk's error. */
static int probe(const struct tail *tail, uint64_t slot, struct root_log_entry *ret)
{
	uint8_t bytes[ROOT_LOG_RECORD_SIZE];
	size_t size;
	int r = disk_read_around(tail->file, bytes, sizeof(bytes), slot * ROOT_LOG_RECORD_SIZE,
				 &size, nullptr);
	if (r < 0)
		return r;
	return audit(tail, slot, (struct slice){.data = bytes, .size = size}, ret);
}

/*
 * Starts at the last record of the previous clean shutdown, which usually ends the search in two
 * reads. Returns the slot after it, or the first kept slot.
 */
static int search_begin(struct tail *tail, uint64_t acknowledged, uint64_t *ret_low,
			uint64_t *ret_high)
{
	struct root_log_entry entry;
	*ret_low = tail->from < tail->slots ? tail->from : tail->slots;
	*ret_high = tail->slots;
	if (acknowledged < tail->first + *ret_low || acknowledged - tail->first >= tail->slots)
		return 0;
	int r = probe(tail, acknowledged - tail->first, &entry);
	if (r <= 0)
		return r;
	tail->last = entry;
	*ret_low = acknowledged - tail->first + 1;
	if (*ret_low < tail->slots && probe(tail, *ret_low, &entry) == 0)
		*ret_high = *ret_low;
	return 0;
}

/* Slot HIGH - 1 is valid (or HIGH is FROM), and slot HIGH is not (or HIGH is the end). */
static int search_end(struct tail *tail, uint64_t acknowledged, uint64_t *ret_high)
{
	uint64_t low, high;
	int r = search_begin(tail, acknowledged, &low, &high);
	while (r >= 0 && low < high) {
		uint64_t middle = low + (high - low) / 2;
		struct root_log_entry entry;
		r = probe(tail, middle, &entry);
		if (r > 0) {
			tail->last = entry;
			low = middle + 1;
		} else if (r == 0) {
			high = middle;
		}
	}
	*ret_high = high;
	return r < 0 ? r : 0;
}

/* Whether a slot has more nonzero bytes than bit flips explain, and so once held a record. */
static bool is_trace(struct slice bytes)
{
	unsigned used = 0;

	if (slice_is_zero(bytes))
		return false;
	for (size_t i = 0; i < bytes.size; i++)
		used += bytes.data[i] != 0;
	return used >= TRACE_MIN;
}

/* The first slot after the last valid record. */
static uint64_t next_slot(const struct tail *tail)
{
	uint64_t last = tail->last.record.root.seq;
	return last ? last + 1 - tail->first : tail->from;
}

/*
 * Uses SLOT as evidence about the invalid slot FROM. A later record, or its remains, was written
 * after FROM was flushed, so FROM is corrupt. (Placeholders are written in batches, but fit one
 * sector and cannot tear.)
 */
static void examine_slot(struct tail *tail, uint64_t from, uint64_t slot, struct slice bytes)
{
	struct root_log_entry entry;
	bool valid = audit(tail, slot, bytes, &entry);
	bool unreadable = disk_is_refused(bytes.data, bytes.size);
	bool trace = !valid && slot > from && is_trace(bytes);

	if (valid)
		tail->last = entry;
	if (valid || slot == next_slot(tail)) {
		tail->next_unreadable = unreadable;
		tail->next_used = !valid && is_trace(bytes);
	}
	if (unreadable && tail->unreadable == 0)
		tail->unreadable = tail->first + slot;
	tail->traces |= trace || unreadable;
	if (valid || (trace && !unreadable))
		tail->damaged = tail->first + from;
}

/* Examines every slot from FROM to the end of the file. */
static int scan_tail(struct tail *tail, uint64_t from)
{
	uint8_t *chunk = malloc(CHUNK_SIZE);
	int r = chunk ? 0 : -ENOMEM;
	for (uint64_t slot = from; r == 0 && slot < tail->slots;) {
		size_t size;
		struct slice bytes;
		r = disk_read_around(tail->file, chunk, CHUNK_SIZE, slot * ROOT_LOG_RECORD_SIZE,
				     &size, nullptr);
		struct slice rest = {.data = chunk, .size = r < 0 ? 0 : size};
		if (r == 0 && rest.size < ROOT_LOG_RECORD_SIZE)
			r = -EIO; /* the file shrank under us */
		for (; slot < tail->slots && slice_take(&rest, ROOT_LOG_RECORD_SIZE, &bytes) == 0;
		     slot++)
			examine_slot(tail, from, slot, bytes);
	}
	free(chunk);
	if (tail->damaged == 0)
		tail->damaged = tail->unreadable;
	return r;
}

static int find_last(struct root_log *log, struct tail *tail)
{
	char path[ROOT_LOG_PATH_SIZE];
	uint64_t size, end = 0;
	int r = disk_open(log->disk, root_log_path(tail->first, path), DISK_READ, &tail->file);
	if (r < 0)
		return r;
	r = disk_size(tail->file, &size);
	if (r == 0) {
		if (size > ROOT_LOG_FILE_SIZE)
			size = ROOT_LOG_FILE_SIZE;
		tail->slots = size / ROOT_LOG_RECORD_SIZE;
		log->ready = size / DISK_BLOCK_SIZE * DISK_BLOCK_SIZE;
		r = search_end(tail, log->kept.acknowledged, &end);
	}
	if (r == 0)
		r = scan_tail(tail, end);
	disk_close(tail->file);
	tail->file = nullptr;
	return r;
}

/* CAUSE is -EIO if the record is unreadable. */
static int damage(struct root_log *log, uint64_t seq, int cause, struct reterr *err)
{
	uint64_t first, end;
	char path[ROOT_LOG_PATH_SIZE];
	if (!root_log_find_file(log, seq, &first, &end))
		return reterr_set(err, -EBADMSG, "%s: no file holds root %" PRIu64, ROOT_LOG_DIR,
				  seq);
	return reterr_set(err, -EBADMSG, "%s: root %" PRIu64 " at byte %" PRIu64 " %s",
			  root_log_path(first, path), seq, (seq - first) * ROOT_LOG_RECORD_SIZE,
			  cause == -EIO ? "cannot be read from the disk"
					: "is corrupt, although it was published");
}

/* Verifies the hash chain backwards from the last record. */
static int check_tail(struct root_log *log, struct reterr *err)
{
	struct root_log_entry next = log->last, entry;
	for (unsigned i = 0; i < TAIL_RECORDS && next.record.root.seq > log->kept.first; i++) {
		uint64_t seq = next.record.root.seq - 1;
		int r = root_log_read_record(log, seq, &entry);
		if (r == -EBADMSG || r == -ENOENT || r == -ENODATA || r == -EIO)
			return damage(log, seq, r, err);
		if (r < 0)
			return reterr_set(err, r, "cannot read root %" PRIu64 ": %s", seq,
					  strerror(-r));
		if (!hash_equal(&next.previous, &entry.self))
			return damage(log, seq + 1, -EBADMSG, err);
		next = entry;
	}
	return 0;
}

/* Ignores trailing unacknowledged placeholders, left by an interrupted root_log_put_after_gap. */
static void drop_gap(struct root_log *log, struct tail *tail)
{
	const uint64_t end = log->last.record.root.seq;
	uint64_t seq = end;

	if (!log->last.lost || end <= log->kept.acknowledged || end < tail->first)
		return;
	struct root_log_entry entry = log->last, next = {};
	while (seq > log->kept.first && seq > log->kept.acknowledged && entry.lost) {
		next = entry;
		int r = root_log_read_record(log, --seq, &entry);
		if (r < 0)
			entry = (struct root_log_entry){.lost = true};
	}
	if (entry.lost && seq == 1) { /* there never was a real one */
		next = entry;
		entry = (struct root_log_entry){};
		seq = 0;
	}
	bool chained = next.record.root.seq == 0 || hash_equal(&next.previous, &entry.self);
	if (entry.lost || !chained || end - seq > ROOT_LOG_FILE_RECORDS)
		return;
	log->last = entry;
	log->gap_end = end;
	if (tail->damaged > seq && !tail->traces)
		tail->damaged = 0;
}

static int check_opens(struct root_log *log, uint64_t seq)
{
	char path[ROOT_LOG_PATH_SIZE];
	struct disk_file *file;
	uint64_t first, end;

	if (!root_log_find_file(log, seq, &first, &end))
		return -ENOENT;
	int r = disk_open(log->disk, root_log_path(first, path), DISK_READ, &file);
	if (r == 0)
		disk_close(file);
	return r;
}

/* Sets `last` even if the log is corrupt, in which case it returns -EBADMSG. */
static int load_last(struct root_log *log, struct reterr *err)
{
	struct tail tail = {.first = log->firsts[log->file_count - 1]};
	if (log->kept.first > tail.first)
		tail.from = log->kept.first - tail.first;
	int r = find_last(log, &tail);
	if (r < 0)
		return reterr_set(err, r, "cannot read %s: %s", ROOT_LOG_DIR, strerror(-r));
	log->last = tail.last;

	/* A new file proves that all earlier records were published. */
	uint64_t seq = tail.first - 1;
	if (log->last.record.root.seq == 0 && seq > 0) {
		r = root_log_read_record(log, seq, &log->last);
		/*
		 * A file that cannot be opened is an error: serving an older root would look like
		 * data loss.
		 */
		bool unreadable = r == -EIO && check_opens(log, seq) == 0;
		if (unreadable)
			tail.unreadable = seq;
		tail.next_unreadable |= unreadable;
		if (r < 0 && !unreadable && r != -EBADMSG && r != -ENOENT && r != -ENODATA)
			return reterr_set(err, r, "cannot read root %" PRIu64 ": %s", seq,
					  strerror(-r));
		if (r < 0 && tail.damaged == 0)
			tail.damaged = seq;
		for (unsigned i = 0; r < 0 && i < SEARCH_MAX && --seq > 0; i++)
			r = root_log_read_record(log, seq, &log->last);
	}
	drop_gap(log, &tail);
	if (tail.damaged == 0 && log->last.record.root.seq < log->kept.acknowledged)
		tail.damaged = log->last.record.root.seq + 1;
	/* A placeholder is always followed by a real record. */
	if (tail.damaged == 0 && log->last.lost)
		tail.damaged = log->last.record.root.seq;
	log->unreadable = tail.next_unreadable;
	log->end_damaged = tail.next_used || log->last.record.root.seq < log->kept.acknowledged;
	log->end_damaged &= tail.damaged != 0;
	if (tail.damaged != 0)
		return damage(log, tail.damaged, tail.damaged == tail.unreadable ? -EIO : -EBADMSG,
			      err);
	return check_tail(log, err);
}

/* Loads the last record's block up to that record, so that a torn successor becomes zeros. */
static int load_block(struct root_log *log)
{
	uint64_t last = log->last.record.root.seq;
	uint64_t slot = (last - log->first) % ROOT_LOG_BLOCK_RECORDS;
	log->block_seq = last - slot;
	return disk_read_full(log->file, log->block, (size_t)(slot + 1) * ROOT_LOG_RECORD_SIZE,
			      (log->block_seq - log->first) * ROOT_LOG_RECORD_SIZE);
}

/*
 * Clears a torn root after the placeholders first: behind a half-cleared gap it would look corrupt.
 */
static int clear_torn(struct root_log *log)
{
	uint64_t slot = log->gap_end + 1 - log->first;
	uint64_t at = slot / ROOT_LOG_BLOCK_RECORDS * DISK_BLOCK_SIZE;
	size_t keep = (size_t)(slot % ROOT_LOG_BLOCK_RECORDS) * ROOT_LOG_RECORD_SIZE;
	struct slice torn = {.data = log->block + keep, .size = DISK_BLOCK_SIZE - keep};

	if (at >= log->ready)
		return 0;
	int r = disk_read_full(log->file, log->block, DISK_BLOCK_SIZE, at);
	if (r == 0 && !slice_is_zero(torn)) {
		memset(log->block + keep, 0, torn.size);
		r = root_log_write_block(log, log->gap_end + 1);
	}
	memset(log->block, 0, DISK_BLOCK_SIZE); /* lent by load_block */
	return r;
}

/* Zeroes the slots that drop_gap ignored, except in the block that `settle` writes. */
static int clear_gap(struct root_log *log)
{
	uint64_t last = log->last.record.root.seq, from = 0;
	uint64_t end = log->gap_end + 1 - log->first;

	if (log->gap_end == 0)
		return 0;
	if (last >= log->first)
		from = (last - log->first) / ROOT_LOG_BLOCK_RECORDS + 1;
	uint64_t to = (end + ROOT_LOG_BLOCK_RECORDS - 1) / ROOT_LOG_BLOCK_RECORDS;
	int r = clear_torn(log);
	return r == 0 && from < to ? root_log_write_zeros(log->file, from * DISK_BLOCK_SIZE,
							  to * DISK_BLOCK_SIZE)
				   : r;
}

/* Establishes invariant 7. Records that `kept` acknowledges are already durable. */
static int settle(struct root_log *log)
{
	char path[ROOT_LOG_PATH_SIZE];
	int r = disk_open(log->disk, root_log_path(log->first, path), DISK_WRITE | DISK_DIRECT,
			  &log->file);
	if (r == 0)
		r = clear_gap(log);
	if (r == 0 && log->last.record.root.seq >= log->first) {
		bool sure = log->last.record.root.seq <= log->kept.acknowledged && !log->gap_end;
		r = load_block(log);
		if (r < 0 || sure)
			return r;
		r = root_log_write_block(log, log->block_seq);
	}
	return r < 0 ? r : disk_sync_dir(log->disk, ROOT_LOG_DIR);
}

/* ---- Open and close ---- */

static int root_log_new(struct disk *disk, bool read_only, struct root_log **ret)
{
	struct root_log *log = calloc(1, sizeof(*log));
	if (!log)
		return -ENOMEM;
	log->disk = disk;
	log->read_only = read_only;
	mutex_init(&log->lock, "engine.root_log");
	(void)pthread_cond_init(&log->changed, nullptr);
	log->block = aligned_alloc(DISK_BLOCK_SIZE, DISK_BLOCK_SIZE);
	if (!log->block) {
		root_log_close(log);
		return -ENOMEM;
	}
	memset(log->block, 0, DISK_BLOCK_SIZE);
	*ret = log;
	return 0;
}

/* Goes on after damage as far as it can, and reports the first it met. */
static int load(struct root_log *log, struct reterr *err)
{
	struct reterr ignored;
	int damaged = 0;
	int r = load_files(log, err);
	if (r == -EBADMSG)
		damaged = r;
	else if (r < 0)
		return r;

	r = load_kept(log, damaged ? &ignored : err);
	if (r == -EBADMSG)
		damaged = r;
	else if (r < 0)
		return r;
	if (log->kept.cut && !damaged)
		return root_log_open_cut(log, err);

	if (check_gaps(log, damaged ? &ignored : err) < 0)
		damaged = -EBADMSG;

	r = log->file_count ? load_last(log, damaged ? &ignored : err) : 0;
	if (r == -EBADMSG)
		damaged = r;
	else if (r < 0)
		return r;
	if (damaged)
		log->read_only = true;
	if (log->file_count)
		log->first = log->firsts[log->file_count - 1];
	if (log->read_only)
		return damaged;
	r = settle(log);
	if (r < 0)
		return reterr_set(err, r, "cannot write to %s: %s", ROOT_LOG_DIR, strerror(-r));
	return 0;
}

int root_log_open(struct disk *disk, bool read_only, struct reterr *err, struct root_log **ret)
{
	struct root_log *log;
	*ret = nullptr;
	int r = root_log_new(disk, read_only, &log);
	if (r < 0)
		return reterr_set(err, r, "out of memory for the root log");
	r = load(log, err);
	if (r < 0 && r != -EBADMSG) {
		root_log_close(log);
		return r;
	}
	*ret = log;
	return r;
}

void root_log_close(struct root_log *log)
{
	if (!log)
		return;
	invariant(!log->prepared);
	disk_close(log->file);
	free(log->firsts);
	free(log->block);
	mutex_done(&log->lock);
	(void)pthread_cond_destroy(&log->changed);
	free(log);
}
