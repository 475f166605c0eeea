/*
 * Checks that the data which was durable when a root was published still exists.
 *
 * Recovery examines the newest ROOTS_CHECKED_MAX roots of one epoch, and stays read-only if one of
 * them lacks data. If no copy has it, that data becomes a lost range. If the newest root's atom is
 * lost, the repair publishes the newest intact root again. If none is, the log moves to lost+found/.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include <protofs/clock.h>

#include "base/le.h"
#include "base/model/remnant.h"
#include "engine/fsck/fsck.h"
#include "engine/meta/journal.h"
#include "engine/part/list.h"
#include "engine/rootlog/root_log.h"

static bool is_compacted(const struct fsck *f, const struct uuid *uuid)
{
	for (size_t i = 0; i < f->segment_sorted; i++)
		if (uuid_is_remnant_of(&f->segments[i].record.uuid, uuid))
			return true;
	return false;
}

/*
 * Finds a segment that RECORD depends on. Returns nullptr if it is unknown or younger than the root:
 * the original was then removed on purpose, which is no corruption.
 */
static struct fsck_segment *find_segment(struct fsck *f, const struct root_record *record,
					 const struct uuid *uuid)
{
	struct fsck_segment *segment = fsck_find_segment(f, uuid);
	return segment && segment->record.born_root < record->root.seq ? segment : nullptr;
}

/* ---- The bytes that a root needs ------------------------------------------------------------ */

static bool is_lost(const struct fsck *f, const struct engine_pointer *pointer, uint64_t end)
{
	return segment_ranges_find(&f->damage.lost,
				   &(struct segment_range){pointer->segment, pointer->offset, end},
				   nullptr);
}

/* The end of the frame at POINTER, or of its header if that is unreadable. */
static uint64_t frame_end(struct fsck *f, const struct engine_pointer *pointer)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];
	uint64_t end = pointer->offset + sizeof(header);
	size_t have;

	if (is_lost(f, pointer, end) ||
	    segment_ranges_find(&f->damage.corrupt,
				&(struct segment_range){pointer->segment, pointer->offset, end},
				nullptr))
		return end;
	int r = part_list_read(f->disk, &pointer->segment, pointer->offset, header, sizeof(header),
			       &have);
	uint64_t size = r == 0 && have == sizeof(header) ? load_le64(header) : 0;
	return size <= ENGINE_FRAME_PAYLOAD_MAX ? end + size : end;
}

/* Unreadable data counts as present, because the read error may be transient. */
static bool has_bytes(const struct fsck_segment *segment, uint64_t needed)
{
	return segment->length >= needed || segment->unreadable;
}

/* A root proves that the data existed, so the copies are tried even if no journal knows it. */
static bool restore_bytes(struct fsck *f, struct fsck_segment *segment, uint64_t needed)
{
	if (!has_bytes(segment, needed) && f->stopped == 0)
		f->stopped = fsck_fill(f, segment, needed);
	return has_bytes(segment, needed);
}

/* As in recovery, data lost to corruption does not make a publication count as torn. */
static bool barrier_met(struct fsck *f, const struct root_record *record)
{
	for (unsigned i = 0; i < record->barrier_count; i++) {
		const struct fsck_segment *segment =
			find_segment(f, record, &record->barrier[i].segment);
		if (segment && !segment->end_damaged &&
		    !has_bytes(segment, record->barrier[i].length))
			return false;
	}
	return true;
}

static uint64_t needed_of(struct fsck *f, const struct root_record *record,
			  struct fsck_segment **ret_segment)
{
	struct fsck_segment *segment = find_segment(f, record, &record->root.pointer.segment);
	*ret_segment = segment;
	if (!segment)
		return 0;
	const uint64_t header_end = record->root.pointer.offset + ENGINE_FRAME_HEADER_SIZE;
	/* The original of a compacted segment may be an earlier, shorter copy. */
	if (segment->length < header_end && is_compacted(f, &record->root.pointer.segment))
		return 0;
	if (segment->length < header_end && !restore_bytes(f, segment, header_end))
		return header_end;
	return frame_end(f, &record->root.pointer);
}

/*
 * Finds the newest root whose atom exists; -ENOENT if none. The barrier is ignored, because it
 * lists every segment that was being written, including unrelated ones.
 */
static int find_whole(struct fsck *f, struct root_log *log, struct root_record *ret)
{
	uint64_t first, last;

	root_log_range(log, &first, &last);
	for (uint64_t seq = last; seq >= first && seq > 0; seq--) {
		struct fsck_segment *segment;
		int r = root_log_get(log, seq, ret);
		if (seq == f->torn_root || r == -ENOENT || r == -EBADMSG)
			continue;
		if (r < 0)
			return r;
		uint64_t needed = needed_of(f, ret, &segment);
		if (segment && has_bytes(segment, needed) &&
		    !is_lost(f, &ret->root.pointer, needed))
			return 0;
	}
	return -ENOENT;
}

/* ---- The check ------------------------------------------------------------------------------ */

/* Checks that SEGMENT has the NEEDED bytes on which RECORD depends. */
static bool check_bytes(struct fsck *f, const struct root_record *record,
			struct fsck_segment *segment, uint64_t needed)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (!segment || restore_bytes(f, segment, needed))
		return true;
	f->root_broken = true;
	fsck_damage(f,
		    "root %" PRIu64 " needs segment %s up to byte %" PRIu64
		    ", which ends at %" PRIu64,
		    record->root.seq, uuid_format(&segment->record.uuid, text), needed,
		    segment->length);
	/* Only an open part can have held more. Otherwise the atom's header is corrupt. */
	if (segment->record.state == CATALOGUE_OPEN &&
	    needed - segment->length <= f->geometry.data_size) {
		fsck_need(segment, needed);
		segment->damaged = true;
	}
	return false;
}

static void check_needed_bytes(struct fsck *f, const struct root_record *record)
{
	struct fsck_segment *segment;
	uint64_t needed = needed_of(f, record, &segment);
	bool whole = true;

	for (unsigned i = 0; i < record->barrier_count; i++) {
		const struct root_barrier *barrier = &record->barrier[i];
		struct fsck_segment *other = find_segment(f, record, &barrier->segment);
		if (other != segment)
			whole &= check_bytes(f, record, other, barrier->length);
		else if (barrier->length > needed)
			needed = barrier->length;
	}
	whole &= check_bytes(f, record, segment, needed);
	f->result.roots_short += !whole;
}

static void check_atom(struct fsck *f, struct root_log *log, const struct root_record *record)
{
	struct fsck_segment *segment;
	const uint64_t end = needed_of(f, record, &segment);

	if (!segment || !is_lost(f, &record->root.pointer, end))
		return;
	/* A bucket takes only higher numbers, so a root without a replacement stays until the next. */
	struct root_record whole;
	if (journal_exists(f->disk) > 0 && find_whole(f, log, &whole) == -ENOENT)
		return;
	f->root_broken = true;
	fsck_damage(f, "root %" PRIu64 ": its atom is lost", record->root.seq);
}

static void check_recent_roots(struct fsck *f, struct root_log *log)
{
	struct root_record newest, record;

	if (root_log_last(log, &newest) < 0)
		return;
	/* Recovery drops a torn root. */
	if (!barrier_met(f, &newest) && !root_log_last_is_acknowledged(log)) {
		f->torn_root = newest.root.seq;
	} else {
		check_needed_bytes(f, &newest);
		check_atom(f, log, &newest);
	}
	for (uint64_t i = 1; i < ROOTS_CHECKED_MAX && newest.root.seq > i; i++) {
		int r = root_log_get(log, newest.root.seq - i, &record);
		if (r == 0 && record.epoch != newest.epoch)
			break;
		if (r == 0)
			check_needed_bytes(f, &record);
	}
}

static void root_finding(void *arg, const struct reterr *finding)
{
	fsck_found(arg, finding);
}

static uint64_t kept_roots(struct root_log *log)
{
	uint64_t first, last;

	root_log_range(log, &first, &last);
	return last ? last - first + 1 : 0;
}

int fsck_check_roots(struct fsck *f)
{
	struct root_log *log = nullptr;
	struct reterr finding = {};
	struct root_log_checked checked = {};
	uint64_t before = f->result.problems;

	int r = root_log_open(f->disk, true, &finding, &log);
	if (!log) {
		if (r != -EBADMSG && r != -ENOENT)
			return r;
		f->roots_damaged = true;
		fsck_found(f, &finding);
		return 0;
	}
	int opened = r;
	const bool all = f->options.deep || opened == -EBADMSG;
	r = root_log_check(log, all, root_finding, f, &checked);
	/* A shallow check also counts the roots that it did not read. */
	f->result.roots = all ? checked.records : kept_roots(log);
	if (opened == -EBADMSG && f->result.problems == before)
		fsck_found(f, &finding);
	f->roots_damaged = f->result.problems > before;
	check_recent_roots(f, log);
	root_log_close(log);
	return r < 0 ? r : f->stopped;
}

/* ---- The repair ----------------------------------------------------------------------------- */

static int publish_again(struct fsck *f, struct root_log *log, const struct root_record *whole,
			 const struct root_record *newest)
{
	struct root_record record = {.root = whole->root, .epoch = newest->epoch + 1};
	struct disk_job job;
	uint64_t now_ns = clock_system()->wall_ns(clock_system());

	record.root.seq = newest->root.seq + 1;
	record.root.time_ns = now_ns > newest->root.time_ns ? now_ns : newest->root.time_ns;
	int r = root_log_prepare(log, &record, &job);
	if (r < 0)
		return r;
	r = disk_commit(f->disk, &job, 1);
	root_log_done(log, r);
	if (r == 0)
		fsck_fixed(f,
			   "root %" PRIu64
			   ", the newest intact one, is published again as root %" PRIu64,
			   whole->root.seq, record.root.seq);
	return r;
}

static void root_fixed(void *arg, const struct reterr *event)
{
	fsck_fixed(arg, "%s", event->text);
}

/* Root numbers restart after LAST. No existing segment may appear younger than the new roots. */
static void lower_births(struct fsck *f, uint64_t last)
{
	for (size_t i = 0; i < f->segment_count; i++) {
		if (f->segments[i].record.born_root <= last)
			continue;
		f->segments[i].record.born_root = last;
		f->catalogue_changed = true;
	}
}

/* A root whose atom is lost stays lost. */
static int find_copy(void *arg, uint64_t seq, const struct engine_root *later,
		     struct engine_root *ret)
{
	struct fsck *f = arg;
	struct reterr why = {};

	const int r = f->options.find_root
			      ? f->options.find_root(f->options.arg, seq, later, ret, &why)
			      : -ENOENT;
	if (r < 0 && r != -ENOENT && r != -EALREADY)
		f->unreachable = why;
	if (r < 0)
		return r;
	const struct fsck_segment *segment = fsck_find_segment(f, &ret->pointer.segment);
	return (segment && ret->pointer.offset < segment->length) ||
			       is_compacted(f, &ret->pointer.segment)
		       ? 0
		       : -ENOENT;
}

static int repair_damaged_log(struct fsck *f, struct reterr *err)
{
	struct root_log *log;
	uint64_t first, last;

	int r = root_log_repair(f->disk, find_copy, root_fixed, f, err);
	if (r == 0)
		r = root_log_open(f->disk, true, err, &log);
	if (r < 0)
		return r;
	root_log_range(log, &first, &last);
	root_log_close(log);
	lower_births(f, last);
	return 0;
}

/*
 * A half-repaired segment is short but not corrupt. Unless the newest root is marked as acknowledged,
 * recovery would take it for torn. A root that really is torn is dropped.
 */
int fsck_repair_root_log(struct fsck *f, struct reterr *err)
{
	struct root_log *log;

	if (f->roots_damaged)
		return repair_damaged_log(f, err);
	if (!f->root_broken)
		return 0;
	int r = root_log_open(f->disk, false, err, &log);
	if (r == 0)
		r = f->torn_root ? root_log_cut_last(log, err) : root_log_mark(log, err);
	root_log_close(log);
	/* A torn root after a discarded one cannot be dropped, and is skipped later. */
	return r == -EBADMSG && f->torn_root ? 0 : r;
}

/* Updates the catalogue first: while the roots exist, a second run resumes this repair. */
static int discard_roots(struct fsck *f, struct reterr *err)
{
	lower_births(f, 0);
	int r = fsck_repair_catalogue(f, err);
	return r == 0 ? root_log_reset(f->disk, root_fixed, f, err) : r;
}

int fsck_repair_roots(struct fsck *f, struct reterr *err)
{
	struct root_record whole, newest;
	struct root_log *log;

	if (!f->root_broken)
		return 0;
	int r = root_log_open(f->disk, false, err, &log);
	if (r == 0)
		r = root_log_last(log, &newest);
	if (r == 0)
		r = find_whole(f, log, &whole);
	if (r == 0)
		r = publish_again(f, log, &whole, &newest);
	root_log_close(log);
	if (r == -ENOENT)
		return discard_roots(f, err);
	/* The check has reported an unwritable log already. */
	return r == -EBADMSG || r == -EROFS ? 0 : r;
}
