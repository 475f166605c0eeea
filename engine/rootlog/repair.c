/*
 * What can be done for a damaged root log. Bytes and invariants: root_log_format.c.
 *
 * The log is opened read-only, which finds the last record L that verifies (and is no lost one),
 * and then mended on disk:
 *
 *  1. What lies in front of a missing file is given up: `first` becomes the first seq behind it.
 *  2. Each record from `first` to L that does not verify, or that the next one does not name,
 *     becomes a lost record.
 *  3. `kept` is written: {first, L}. From here on nothing behind L was ever published.
 *  4. Files behind L + 1, and files in front of `first`, move to lost+found/.
 *  5. The slots behind L are zeroed, whatever is left in them: traces there are damage at the next open.
 *
 * Each step can be repeated, and the log is no worse after any of them than before.
 *
 * Where no record can be read, all files move to lost+found/, and an empty log takes their place.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/meta/lost_found.h"
#include "engine/rootlog/root_log.h"
#include "engine/rootlog/state.h"

enum { BAD_MAX = 1 << 20, CHUNK_SIZE = 64 << 10 };

struct repairer {
	struct root_log *log;
	struct disk *disk;
	root_log_found_fn *fixed;
	void *arg;
	struct root_log_kept kept; /* as it will be */
	uint64_t last;
	uint64_t *bad; /* seqs of records that are to be written off, ascending */
	size_t bad_count;
	size_t bad_capacity;
	struct root_log_entry
		before; /* while looking for them: the record before, seq 0 if it is bad */
};

static void repairer_done(struct repairer *p)
{
	root_log_close(p->log);
	free(p->bad);
}

static void PRINTF_LIKE(2, 3) tell(const struct repairer *p, const char *format, ...)
{
	struct reterr event = {.code = -EBADMSG};
	va_list args;
	va_start(args, format);
	(void)vsnprintf(event.text, sizeof(event.text), format, args);
	va_end(args);
	if (p->fixed)
		p->fixed(p->arg, &event);
}

/* ---- lost+found ---- */

/* A seq is published again after a repair, and what was kept of it stays. */
static int lost_path(const struct repairer *p, uint64_t seq, char path[static DISK_PATH_MAX])
{
	char name[DISK_PATH_MAX];
	(void)snprintf(name, sizeof(name), "rootlog.%020" PRIu64, seq);
	return lost_found_path(p->disk, name, path);
}

static const uint8_t zeros[ROOT_LOG_RECORD_SIZE];

static bool is_given_up(const struct repairer *p, uint64_t seq)
{
	bool given_up = seq < p->kept.first || seq > p->last;
	for (size_t i = 0; i < p->bad_count && !given_up; i++)
		given_up = p->bad[i] == seq;
	return given_up;
}

/*
 * A block that the disk cannot read is only written as a whole: with BYTES in SLOT, and what reads as damage in the others, whose turn
 * comes. -EIO one of them could be read before.
 */
static int overwrite_refused(const struct repairer *p, struct disk_file *file, uint64_t first,
			     uint64_t slot, const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	uint64_t from = slot - slot % ROOT_LOG_BLOCK_RECORDS;
	uint8_t block[DISK_BLOCK_SIZE];
	size_t size;

	for (uint64_t i = 0; i < ROOT_LOG_BLOCK_RECORDS; i++)
		if (!is_given_up(p, first + from + i))
			return -EIO;
	int r = disk_read_around(file, block, sizeof(block), from * ROOT_LOG_RECORD_SIZE, &size,
				 NULL);
	if (r < 0)
		return r;
	uint8_t *own = block + (slot - from) * ROOT_LOG_RECORD_SIZE;
	if (!disk_is_refused(own, ROOT_LOG_RECORD_SIZE))
		return -EAGAIN;
	memcpy(own, bytes, ROOT_LOG_RECORD_SIZE);
	return disk_write_flush(file, block, sizeof(block), from * ROOT_LOG_RECORD_SIZE);
}

/* A root behind the last one: the disk has refused to give it when the log was opened. */
static bool is_newer_root(const struct repairer *p, uint64_t seq,
			  const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	struct slice slot = {.data = bytes, .size = ROOT_LOG_RECORD_SIZE};
	struct root_log_entry entry;
	return seq > p->last && root_log_decode(slot, &entry) == 0 &&
	       entry.record.root.seq == seq && !entry.lost;
}

/* Overwrites the slot of SEQ; what was in it is copied first. -EAGAIN the disk gives now what it has refused before. */
static int overwrite(const struct repairer *p, uint64_t seq,
		     const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	uint8_t old[ROOT_LOG_RECORD_SIZE] = {0};
	char path[DISK_PATH_MAX];
	uint64_t first, end;
	struct disk_file *file;
	size_t size;
	if (!root_log_find_file(p->log, seq, &first, &end))
		return 0;
	uint64_t offset = (seq - first) * ROOT_LOG_RECORD_SIZE;
	int r = disk_open(p->disk, root_log_path(first, path), DISK_WRITE, &file);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* it moved away */
	r = disk_read_around(file, old, sizeof(old), offset, &size, NULL);
	if (r == 0 && disk_is_refused(old, sizeof(old))) {
		r = overwrite_refused(p, file, first, seq - first, bytes);
		disk_close(file);
		return r;
	}
	if (r == 0 && p->log->refused && is_newer_root(p, seq, old))
		r = -EAGAIN;
	bool used = memcmp(old, zeros, sizeof(old)) != 0;
	if (r == 0 && used)
		r = lost_path(p, seq, path);
	if (r == 0 && used)
		r = disk_replace_file(p->disk, LOST_FOUND, path, old, sizeof(old));
	if (r == 0 && (used || bytes != zeros))
		r = disk_write_flush(file, bytes, ROOT_LOG_RECORD_SIZE, offset);
	disk_close(file);
	return r;
}

/* The file moves away, with all that is in it. */
static int move_away(const struct repairer *p, uint64_t first)
{
	char from[ROOT_LOG_PATH_SIZE], to[DISK_PATH_MAX];
	int r = lost_path(p, first, to);
	if (r == 0)
		r = disk_rename(p->disk, root_log_path(first, from), to);
	if (r == 0)
		r = disk_sync_dir(p->disk, LOST_FOUND);
	if (r == 0)
		r = disk_sync_dir(p->disk, ROOT_LOG_DIR);
	if (r == 0)
		tell(p, "%s is moved to %s", from, to);
	return r;
}

/* ---- 1: where the log begins ---- */

static void find_first(struct repairer *p)
{
	const struct root_log *log = p->log;
	uint64_t first = log->kept.first > log->firsts[0] ? log->kept.first : log->firsts[0];
	for (size_t i = 1; i < log->file_count && log->firsts[i] <= p->last; i++) {
		if (log->firsts[i] - log->firsts[i - 1] > ROOT_LOG_FILE_RECORDS &&
		    log->firsts[i] > first)
			first = log->firsts[i];
	}
	if (first != log->kept.first)
		tell(p, "the roots before %" PRIu64 " are given up: a file of theirs is missing",
		     first);
	p->kept = (struct root_log_kept){.first = first, .acknowledged = p->last};
}

/* ---- 2: records to be written off ---- */

static int add_bad(struct repairer *p, uint64_t seq)
{
	if (p->bad_count && p->bad[p->bad_count - 1] >= seq)
		return 0;
	if (p->bad_count == p->bad_capacity) {
		size_t capacity = p->bad_capacity ? p->bad_capacity * 2 : 64;
		uint64_t *bad = capacity > BAD_MAX ? NULL
						   : realloc(p->bad, capacity * sizeof(*bad));
		if (!bad)
			return -ENOMEM;
		p->bad = bad;
		p->bad_capacity = capacity;
	}
	p->bad[p->bad_count++] = seq;
	return 0;
}

static int judge(struct repairer *p, uint64_t seq)
{
	struct root_log_entry entry;
	int r = root_log_read_record(p->log, seq, &entry);
	if (r == -EBADMSG || r == -ENOENT || r == -ENODATA || r == -EIO) {
		p->before.record.root.seq = 0;
		return add_bad(p, seq);
	}
	if (r < 0)
		return r;
	/*
	 * Of two that do not fit the later one is believed: it names the earlier one, not the
	 * reverse.
	 */
	if (p->before.record.root.seq != 0 && !hash_equal(&p->before.self, &entry.previous))
		r = add_bad(p, seq - 1);
	p->before = entry;
	return r;
}

/*
 * A record that can be read is bad only if the next one does not name it. -EAGAIN this one is not: the disk has refused to give it
 * before, and nothing is written off until that is over.
 */
static int confirm_bad(const struct repairer *p)
{
	struct root_log_entry entry, next;
	for (size_t i = 0; i < p->bad_count; i++) {
		if (root_log_read_record(p->log, p->bad[i], &entry) < 0)
			continue;
		if (root_log_read_record(p->log, p->bad[i] + 1, &next) < 0 ||
		    hash_equal(&entry.self, &next.previous))
			return -EAGAIN;
	}
	return 0;
}

static int find_bad(struct repairer *p)
{
	int r = 0;
	for (uint64_t seq = p->kept.first; seq <= p->last && r == 0; seq++)
		r = judge(p, seq);
	return r == 0 ? confirm_bad(p) : r;
}

/* From the last one down, so that the next record is always one that can be read. */
static int write_off(struct repairer *p)
{
	for (size_t i = p->bad_count; i-- > 0;) {
		struct root_log_entry before = {0}, next;
		uint8_t bytes[ROOT_LOG_RECORD_SIZE];
		uint64_t seq = p->bad[i];
		int r = root_log_read_record(p->log, seq + 1, &next);
		if (r < 0)
			return r;
		/*
		 * A bad one before this becomes a lost one, and stands for whatever we name here:
		 * zeros.
		 */
		bool before_is_bad = i > 0 && p->bad[i - 1] == seq - 1;
		if (!before_is_bad && seq > p->kept.first)
			r = root_log_read_record(p->log, seq - 1, &before);
		if (r < 0)
			return r;
		root_log_encode_lost(seq, next.record.root.time_ns, &before.self, &next.previous,
				     bytes);
		r = overwrite(p, seq, bytes);
		if (r < 0)
			return r;
		tell(p, "root %" PRIu64 " cannot be read, and is written off", seq);
	}
	return 0;
}

/* ---- 4 and 5: what is left over ---- */

static int clear_files(struct repairer *p)
{
	const struct root_log *log = p->log;
	int r = 0;
	for (size_t i = log->file_count; i-- > 0 && r == 0;) {
		bool in_front = i + 1 < log->file_count && log->firsts[i + 1] <= p->kept.first;
		if (in_front || log->firsts[i] > p->last + 1)
			r = move_away(p, log->firsts[i]);
	}
	return r;
}

/* The seq of the last slot behind the last record in which anything is left; that record's if there is none. */
static int find_end(const struct repairer *p, uint64_t *ret)
{
	char path[ROOT_LOG_PATH_SIZE];
	uint64_t first, behind;
	struct disk_file *file;

	*ret = p->last;
	if (!root_log_find_file(p->log, p->last + 1, &first, &behind))
		return 0;
	int r = disk_open(p->disk, root_log_path(first, path), DISK_READ, &file);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* it moved away */
	uint8_t *chunk = malloc(CHUNK_SIZE);
	size_t size = chunk ? CHUNK_SIZE : 0;
	r = chunk ? 0 : -ENOMEM;
	for (uint64_t at = (p->last + 1 - first) * ROOT_LOG_RECORD_SIZE;
	     r == 0 && size == CHUNK_SIZE && at < ROOT_LOG_FILE_SIZE; at += size) {
		r = disk_read_around(file, chunk, CHUNK_SIZE, at, &size, NULL);
		for (size_t i = 0; r == 0 && i < size; i += ROOT_LOG_RECORD_SIZE) {
			size_t left = size - i;
			struct slice slot = {.data = chunk + i, .size = left};
			if (left > ROOT_LOG_RECORD_SIZE)
				slot.size = ROOT_LOG_RECORD_SIZE;
			if (!slice_is_zero(slot))
				*ret = first + (at + i) / ROOT_LOG_RECORD_SIZE;
		}
	}
	free(chunk);
	disk_close(file);
	return r;
}

static int clear_end(struct repairer *p, uint64_t acknowledged)
{
	uint64_t end;
	if (acknowledged > p->last)
		tell(p, "the roots from %" PRIu64 " to %" PRIu64 " are lost", p->last + 1,
		     acknowledged);
	int r = find_end(p, &end);
	if (r == 0 && p->log->refused)
		tell(p, "what the disk cannot read behind root %" PRIu64 " is given up", p->last);
	else if (r == 0 && end > p->last)
		tell(p, "what is left behind root %" PRIu64 " is moved to " LOST_FOUND, p->last);
	for (uint64_t seq = end; seq > p->last && r == 0; seq--)
		r = overwrite(p, seq, zeros);
	return r;
}

/* The last record that is more than a placeholder; 0 if there is none. */
static uint64_t find_last(struct root_log *log)
{
	struct root_log_entry entry = log->last;
	uint64_t seq = entry.record.root.seq;
	bool found = seq > 0 && !entry.lost;
	while (!found && seq > log->kept.first)
		found = root_log_read_record(log, --seq, &entry) == 0 && !entry.lost;
	return found ? seq : 0;
}

/* -EAGAIN the disk gives now a newer root than the last one, which it has refused before. */
static int confirm_last(struct repairer *p)
{
	struct root_log_entry entry;
	for (uint64_t i = 1; p->log->refused && i <= ROOT_LOG_BLOCK_RECORDS; i++)
		if (root_log_read_record(p->log, p->last + i, &entry) == 0 && !entry.lost)
			return -EAGAIN;
	return 0;
}

/* Also without a log, when its directory is gone. */
static int begin_anew(struct repairer *p, struct reterr *err)
{
	int r = disk_mkdir(p->disk, ROOT_LOG_DIR);

	r = r == -EEXIST ? 0 : r;
	if (r == 0 && p->log && p->log->refused) {
		p->last = p->log->kept.first - 1;
		r = confirm_last(p);
	}
	for (size_t i = 0; p->log && i < p->log->file_count && r == 0; i++)
		r = move_away(p, p->log->firsts[i]);
	if (r == 0)
		r = root_log_put_empty(p->disk);
	if (r == 0)
		tell(p, "the log of roots begins anew, and the store has none");
	return r < 0 ? reterr_set(err, r, "cannot repair %s: %s", ROOT_LOG_DIR, strerror(-r)) : 0;
}

int root_log_begin_anew(struct disk *disk, root_log_found_fn *fixed, void *arg, struct reterr *err)
{
	CLEANUP(repairer_done) struct repairer p = {.disk = disk, .fixed = fixed, .arg = arg};
	int r = root_log_open(disk, true, err, &p.log);
	return p.log ? begin_anew(&p, err) : r;
}

static int repair(struct repairer *p, struct reterr *err)
{
	uint64_t acknowledged = p->log->kept.acknowledged;
	p->last = find_last(p->log);
	if (p->last < p->log->kept.first)
		return begin_anew(p, err);

	find_first(p);
	int r = find_bad(p);
	if (r == 0)
		r = confirm_last(p);
	if (r == 0)
		r = write_off(p);
	if (r == 0)
		r = root_log_write_kept(p->disk, &p->kept);
	if (r == 0)
		r = clear_files(p);
	if (r == 0)
		r = clear_end(p, acknowledged);
	return r < 0 ? reterr_set(err, r, "cannot repair %s: %s", ROOT_LOG_DIR, strerror(-r)) : 0;
}

/* Whether a thorough look finds anything. */
static int is_sound(struct root_log *log)
{
	struct root_log_checked checked;
	int r = root_log_check(log, true, NULL, NULL, &checked);
	return r < 0 ? r : checked.problems == 0;
}

int root_log_repair(struct disk *disk, root_log_found_fn *fixed, void *arg, struct reterr *err)
{
	CLEANUP(repairer_done) struct repairer p = {.disk = disk, .fixed = fixed, .arg = arg};
	int r = root_log_open(disk, true, err, &p.log);
	if (!p.log)
		return r == -ENOENT ? begin_anew(&p, err) : r;
	if (r == 0) {
		int sound = is_sound(p.log);
		if (sound != 0)
			return sound < 0 ? reterr_set(err, sound, "cannot read %s: %s",
						      ROOT_LOG_DIR, strerror(-sound))
					 : 0;
	}
	return repair(&p, err);
}
