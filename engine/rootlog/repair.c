/*
 * Repairs a corrupt root log. format.c has the format and the invariants.
 *
 * A read-only open finds L, the last valid record that is not a placeholder. If `newest` has a
 * later one, that starts a new file and becomes L. Then:
 *  1. Records before a missing file are discarded by raising `first`. If a copy has the last
 *     roots of that file, an empty file first takes its place.
 *  2. Records from `first` to L that are invalid or break the hash chain become placeholders.
 *  3. `kept` is set to {first, L}, which voids everything after L.
 *  4. Files after L + 1 or before `first` move to lost+found/.
 *  5. The slots after L are zeroed, since the next open would take remains for corruption.
 *
 * Each step is idempotent and crash-safe. If no record is readable, all files move to lost+found/
 * and an empty log is created.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/model/root_history.h"
#include "engine/meta/lost_found.h"
#include "engine/rootlog/root_log.h"
#include "engine/rootlog/state.h"

constexpr int BAD_MAX = 1 << 20;
constexpr int CHUNK_SIZE = 64 << 10;

struct repairer {
	struct root_log *log;
	struct disk *disk;
	root_copy_fn *copy;
	root_log_found_fn *fixed;
	void *arg;
	struct root_log_kept kept; /* as it will be */
	uint64_t last;
	uint64_t *bad; /* seqs to replace by placeholders, ascending */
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

[[gnu::format(printf, 2, 3)]] static void notify(const struct repairer *p, const char *format, ...)
{
	struct reterr event = {.code = -EBADMSG};
	va_list args;
	va_start(args, format);
	reterr_vset(&event, event.code, format, args);
	va_end(args);
	if (p->fixed)
		p->fixed(p->arg, &event);
}

static bool is_damage(int error)
{
	return error == -EBADMSG || error == -ENOENT || error == -ENODATA || error == -EIO;
}

/* The first readable root from SEQ on. There is always the last one. */
static int find_readable(const struct repairer *p, uint64_t seq, struct engine_root *ret)
{
	struct root_log_entry entry;
	int r = 0;

	for (; seq <= p->last; seq++) {
		r = root_log_read_record(p->log, seq, &entry);
		if (r == 0 && root_log_has_root(&entry)) {
			*ret = entry.record.root;
			return 0;
		}
		if (r < 0 && !is_damage(r))
			break;
	}
	return r < 0 ? r : -EAGAIN;
}

/* What becomes of an unreadable root. */
enum outcome { ROOT_LOST, ROOT_RESTORED, ROOT_BATCHED };

/* Replaces ROOT, a later root of the log, by a copy of root SEQ, if any. Returns an enum outcome. */
static int step_back(const struct repairer *p, uint64_t seq, struct engine_root *root)
{
	struct engine_root copy;

	const int r = p->copy ? p->copy(p->arg, seq, root, &copy) : -ENOENT;
	if (r == -EALREADY)
		return ROOT_BATCHED;
	if (r < 0)
		return r == -ENOENT ? ROOT_LOST : r;
	*root = copy;
	return ROOT_RESTORED;
}

/* Makes the log see a new file. */
static int reopen(struct repairer *p)
{
	root_log_close(p->log);
	const int r = root_log_open(p->disk, true, nullptr, &p->log);
	return p->log ? 0 : r;
}

/* ---- lost+found ---- */

/* Picks an unused name: a seq can be published, and repaired, again. */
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
 * Rewrites an unreadable block whole, with BYTES in SLOT and poison in the other slots, which are
 * repaired later. -EIO if one of those was readable before.
 */
static int overwrite_unreadable(const struct repairer *p, struct disk_file *file, uint64_t first,
				uint64_t end, uint64_t slot,
				const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	uint64_t from = slot - slot % ROOT_LOG_BLOCK_RECORDS;
	uint8_t block[DISK_BLOCK_SIZE];
	size_t size;

	for (uint64_t i = 0; i < ROOT_LOG_BLOCK_RECORDS; i++)
		if (first + from + i < end && !is_given_up(p, first + from + i))
			return -EIO;
	int r = disk_read_around(file, block, sizeof(block), from * ROOT_LOG_RECORD_SIZE, &size,
				 nullptr);
	if (r < 0)
		return r;
	uint8_t *own = block + (slot - from) * ROOT_LOG_RECORD_SIZE;
	if (!disk_is_refused(own, ROOT_LOG_RECORD_SIZE))
		return -EAGAIN;
	memcpy(own, bytes, ROOT_LOG_RECORD_SIZE);
	return disk_write_flush(file, block, sizeof(block), from * ROOT_LOG_RECORD_SIZE);
}

/* Whether this is a root after the last one, which was unreadable at open. */
static bool is_newer_root(const struct repairer *p, uint64_t seq,
			  const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	struct slice slot = {.data = bytes, .size = ROOT_LOG_RECORD_SIZE};
	struct root_log_entry entry;
	return seq > p->last && root_log_decode(slot, &entry) == 0 &&
	       entry.record.root.seq == seq && !entry.lost;
}

/* Saves and overwrites the slot of SEQ. -EAGAIN an earlier read error was transient. */
static int overwrite(const struct repairer *p, uint64_t seq,
		     const uint8_t bytes[static ROOT_LOG_RECORD_SIZE])
{
	uint8_t old[ROOT_LOG_RECORD_SIZE] = {};
	char path[DISK_PATH_MAX];
	uint64_t first, end;
	struct disk_file *file;
	size_t size;
	if (!root_log_find_file(p->log, seq, &first, &end))
		return 0;
	uint64_t offset = (seq - first) * ROOT_LOG_RECORD_SIZE;
	int r = disk_open(p->disk, root_log_path(first, path), DISK_WRITE, &file);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* in lost+found/ */
	r = disk_read_around(file, old, sizeof(old), offset, &size, nullptr);
	if (r == 0 && disk_is_refused(old, sizeof(old))) {
		r = overwrite_unreadable(p, file, first, end, seq - first, bytes);
		disk_close(file);
		return r;
	}
	if (r == 0 && p->log->unreadable && is_newer_root(p, seq, old))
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

/* Moves a whole file to lost+found/. */
static int move_to_lost_found(const struct repairer *p, uint64_t first)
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
		notify(p, "%s is moved to %s", from, to);
	return r;
}

/* ---- 1: where the log begins ---- */

static uint64_t first_after_gaps(const struct repairer *p)
{
	const struct root_log *log = p->log;
	uint64_t first = log->kept.first > log->firsts[0] ? log->kept.first : log->firsts[0];
	for (size_t i = 1; i < log->file_count && log->firsts[i] <= p->last; i++) {
		if (log->firsts[i] - log->firsts[i - 1] > ROOT_LOG_FILE_RECORDS &&
		    log->firsts[i] > first)
			first = log->firsts[i];
	}
	return first;
}

/* The store keeps older roots in its root batches. */
static int replace_missing_file(struct repairer *p)
{
	const uint64_t end = first_after_gaps(p);
	char path[ROOT_LOG_PATH_SIZE];
	struct engine_root oldest = {};

	if (end == p->log->kept.first)
		return 0;
	int r = find_readable(p, end, &oldest);
	for (uint64_t seq = end - 1;
	     r >= 0 && seq >= p->log->kept.first && end - seq <= ROOT_HISTORY_ROOTS_MAX; seq--)
		r = step_back(p, seq, &oldest);
	if (r < 0 || oldest.seq >= end)
		return r < 0 ? r : 0;
	r = disk_replace_file(p->disk, ROOT_LOG_DIR, root_log_path(oldest.seq, path), zeros,
			      sizeof(zeros));
	return r < 0 ? r : reopen(p);
}

static void find_first(struct repairer *p)
{
	const struct root_log *log = p->log;
	const uint64_t first = first_after_gaps(p);

	if (first != log->kept.first)
		notify(p,
		       "the roots before %" PRIu64
		       " are discarded: one of their files is missing. Those in root batches remain",
		       first);
	p->kept = (struct root_log_kept){
		.first = first, .acknowledged = p->last, .pruned = log->kept.pruned};
}

/* ---- 2: records to replace by placeholders ---- */

static int add_bad(struct repairer *p, uint64_t seq)
{
	if (p->bad_count && p->bad[p->bad_count - 1] >= seq)
		return 0;
	if (p->bad_count == BAD_MAX ||
	    array_reserve(&p->bad, &p->bad_capacity, p->bad_count + 1, sizeof(*p->bad)) < 0)
		return -ENOMEM;
	p->bad[p->bad_count++] = seq;
	return 0;
}

static int audit(struct repairer *p, uint64_t seq)
{
	struct root_log_entry entry;
	int r = root_log_read_record(p->log, seq, &entry);
	if (is_damage(r)) {
		p->before.record.root.seq = 0;
		return add_bad(p, seq);
	}
	if (r < 0)
		return r;
	/* On a chain mismatch, trust the later record: it authenticates the earlier one. */
	if (p->before.record.root.seq != 0 && !hash_equal(&p->before.self, &entry.previous))
		r = add_bad(p, seq - 1);
	p->before = entry;
	return r;
}

/*
 * Rereads the bad records before discarding them. -EAGAIN if one is now valid and chained, since
 * the read error was transient.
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
		r = audit(p, seq);
	p->kept.acknowledged_ns = p->before.record.root.time_ns;
	return r == 0 ? confirm_bad(p) : r;
}

/* Consecutive roots with the same outcome, which take one message. */
struct run {
	uint64_t from, count;
	enum outcome outcome;
};

static void report_run(const struct repairer *p, const struct run *run)
{
	static const char *const texts[] = {[ROOT_LOST] = "marked as lost",
					    [ROOT_RESTORED] = "restored from a copy",
					    [ROOT_BATCHED] = "still in a root batch"};

	if (run->count == 1)
		notify(p, "root %" PRIu64 " cannot be read, and is %s", run->from,
		       texts[run->outcome]);
	else if (run->count > 1)
		notify(p, "the roots from %" PRIu64 " to %" PRIu64 " cannot be read, and are %s",
		       run->from, run->from + run->count - 1, texts[run->outcome]);
}

static void prepend_to_run(const struct repairer *p, struct run *run, uint64_t seq,
			   enum outcome outcome)
{
	if (run->from != seq + 1 || run->outcome != outcome) {
		report_run(p, run);
		*run = (struct run){.outcome = outcome};
	}
	run->from = seq;
	run->count++;
}

/* Works backwards, so that each placeholder has a readable successor. */
static int write_off(struct repairer *p, struct run *run)
{
	struct engine_root oldest = {}; /* of the known roots after SEQ */

	for (size_t i = p->bad_count; i-- > 0;) {
		struct root_log_entry before = {}, next;
		uint8_t bytes[ROOT_LOG_RECORD_SIZE];
		uint64_t seq = p->bad[i];
		int r = root_log_read_record(p->log, seq + 1, &next);
		if (r < 0)
			return r;
		/* A bad predecessor becomes a placeholder for whichever hash is named here. */
		bool before_is_bad = i > 0 && p->bad[i - 1] == seq - 1;
		if (!before_is_bad && seq > p->kept.first)
			r = root_log_read_record(p->log, seq - 1, &before);
		if (r == 0 && (i + 1 == p->bad_count || p->bad[i + 1] != seq + 1))
			r = find_readable(p, seq + 1, &oldest);
		if (r == 0)
			r = step_back(p, seq, &oldest);
		if (r < 0)
			return r;
		/* An earlier placeholder may have taken a later time. */
		const bool too_old = r == ROOT_RESTORED &&
				     oldest.time_ns < before.record.root.time_ns;
		const enum outcome outcome = too_old ? ROOT_LOST : (enum outcome)r;
		const struct engine_root lost = {.seq = seq, .time_ns = next.record.root.time_ns};
		root_log_encode_lost(outcome == ROOT_RESTORED ? &oldest : &lost, &before.self,
				     &next.previous, bytes);
		r = overwrite(p, seq, bytes);
		if (r < 0)
			return r;
		prepend_to_run(p, run, seq, outcome);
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
			r = move_to_lost_found(p, log->firsts[i]);
	}
	return r;
}

/* The seq of the last nonzero slot, at least that of the last record. */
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
		return r == -ENOENT ? 0 : r; /* in lost+found/ */
	uint8_t *chunk = malloc(CHUNK_SIZE);
	size_t size = chunk ? CHUNK_SIZE : 0;
	r = chunk ? 0 : -ENOMEM;
	for (uint64_t at = (p->last + 1 - first) * ROOT_LOG_RECORD_SIZE;
	     r == 0 && size == CHUNK_SIZE && at < ROOT_LOG_FILE_SIZE; at += size) {
		r = disk_read_around(file, chunk, CHUNK_SIZE, at, &size, nullptr);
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
		notify(p, "the roots from %" PRIu64 " to %" PRIu64 " are lost", p->last + 1,
		       acknowledged);
	int r = find_end(p, &end);
	if (r == 0 && p->log->unreadable)
		notify(p, "the unreadable data after root %" PRIu64 " is discarded", p->last);
	else if (r == 0 && end > p->last)
		notify(p, "the data after root %" PRIu64 " is moved to " LOST_FOUND, p->last);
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

/* -EAGAIN if a newer root has become readable since the open. */
static int confirm_last(struct repairer *p)
{
	struct root_log_entry entry;
	for (uint64_t i = 1; p->log->unreadable && i <= ROOT_LOG_BLOCK_RECORDS; i++)
		if (root_log_read_record(p->log, p->last + i, &entry) == 0 && !entry.lost)
			return -EAGAIN;
	return 0;
}

/* Starts an empty log, even if the directory is missing. */
static int reset_log(struct repairer *p, struct reterr *err)
{
	int r = disk_mkdir(p->disk, ROOT_LOG_DIR);

	r = r == -EEXIST ? 0 : r;
	if (r == 0 && p->log && p->log->unreadable) {
		p->last = p->log->kept.first - 1;
		r = confirm_last(p);
	}
	if (r == 0) {
		r = disk_unlink(p->disk, ROOT_LOG_NEWEST_PATH);
		r = r == -ENOENT ? 0 : r;
	}
	for (size_t i = 0; p->log && i < p->log->file_count && r == 0; i++)
		r = move_to_lost_found(p, p->log->firsts[i]);
	if (r == 0)
		r = root_log_put_empty(p->disk);
	if (r == 0)
		notify(p, "the root log is reset, and the store has no root");
	return r < 0 ? reterr_set(err, r, "cannot repair %s: %s", ROOT_LOG_DIR, strerror(-r)) : 0;
}

int root_log_reset(struct disk *disk, root_log_found_fn *fixed, void *arg, struct reterr *err)
{
	CLEANUP(repairer_done) struct repairer p = {.disk = disk, .fixed = fixed, .arg = arg};
	int r = root_log_open(disk, true, err, &p.log);
	return p.log ? reset_log(&p, err) : r;
}

/* Whether COPY follows all readable records. Its time shows if the log was reset since. */
static bool is_missing(const struct repairer *p, const struct engine_root *copy)
{
	return copy->seq > p->last && copy->seq >= p->log->kept.first &&
	       copy->time_ns >= p->log->last.record.root.time_ns;
}

static int restore_newest(struct repairer *p)
{
	uint8_t block[DISK_BLOCK_SIZE] = {};
	char path[ROOT_LOG_PATH_SIZE];
	struct root_log_entry copy;
	uint64_t first, end;

	int r = root_log_read_newest(p->disk, &copy);
	if (r < 0 || !is_missing(p, &copy.record.root))
		return r == -ENOMEM ? r : 0;
	const uint64_t seq = copy.record.root.seq;
	(void)root_log_encode(&copy.record, &copy.previous, block);
	r = confirm_last(p);
	if (r == 0 && root_log_find_file(p->log, seq, &first, &end) && first == seq)
		r = move_to_lost_found(p, first);
	if (r == 0)
		r = disk_replace_file(p->disk, ROOT_LOG_DIR, root_log_path(seq, path), block,
				      sizeof(block));
	if (r < 0)
		return r;
	notify(p,
	       "root %" PRIu64
	       " is restored from its copy; if the store had crashed, later roots may be lost",
	       seq);
	p->last = seq;
	return reopen(p);
}

static int repair(struct repairer *p, struct reterr *err)
{
	uint64_t acknowledged = p->log->kept.acknowledged;
	struct run run = {};

	p->last = find_last(p->log);
	int r = restore_newest(p);
	if (r == 0 && p->last >= p->log->kept.first)
		r = replace_missing_file(p);
	if (r < 0)
		return reterr_set(err, r, "cannot repair %s: %s", ROOT_LOG_DIR, strerror(-r));
	if (p->last < p->log->kept.first)
		return reset_log(p, err);

	find_first(p);
	r = find_bad(p);
	if (r == 0)
		r = confirm_last(p);
	if (r == 0)
		r = write_off(p, &run);
	report_run(p, &run);
	if (r == 0)
		r = root_log_write_kept(p->disk, &p->kept);
	if (r == 0)
		r = clear_files(p);
	if (r == 0)
		r = clear_end(p, acknowledged);
	return r < 0 ? reterr_set(err, r, "cannot repair %s: %s", ROOT_LOG_DIR, strerror(-r)) : 0;
}

/* Whether a deep check finds no problem. */
static int is_sound(struct root_log *log)
{
	struct root_log_checked checked;
	int r = root_log_check(log, true, nullptr, nullptr, &checked);
	return r < 0 ? r : checked.problems == 0;
}

int root_log_repair(struct disk *disk, root_copy_fn *copy, root_log_found_fn *fixed, void *arg,
		    struct reterr *err)
{
	CLEANUP(repairer_done)
	struct repairer p = {.disk = disk, .copy = copy, .fixed = fixed, .arg = arg};
	int r = root_log_open(disk, true, err, &p.log);
	if (!p.log)
		return r == -ENOENT ? reset_log(&p, err) : r;
	if (r == 0) {
		int sound = is_sound(p.log);
		if (sound != 0)
			return sound < 0 ? reterr_set(err, sound, "cannot read %s: %s",
						      ROOT_LOG_DIR, strerror(-sound))
					 : 0;
	}
	return repair(&p, err);
}
