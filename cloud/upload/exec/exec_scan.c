/* Executes scans of the local store, and holds the pin of the round's recovery point. */
#include <errno.h>

#include "base/array.h"
#include "cloud/upload/exec/exec.h"

void upload_unpin(struct upload_io *io)
{
	if (io->point.pin)
		io->source->ops->point_release(io->source, &io->point);
}

static enum upload_seen find_segment(struct upload_io *io, const struct uuid *uuid,
				     struct source_segment *ret)
{
	struct segment_source *source = io->source;

	if (source->ops->find(source, uuid, ret))
		return SEEN_HERE;
	if (!source->ops->removed(source, uuid))
		return SEEN_NOT;
	return io->point.pin && source->ops->point_find(source, &io->point, uuid, ret)
		       ? SEEN_RETIRED
		       : SEEN_REMOVED;
}

/* The next segment. A scan that opens a round also finds those retired since its point. */
static bool next_segment(struct upload_io *io, const struct upload_scan *scan, uint32_t after,
			 struct source_segment *ret)
{
	struct segment_source *source = io->source;
	struct source_segment retired;

	const bool found = source->ops->next(source, after, ret);
	if (scan->pin != PIN_OPEN || !source->ops->point_next(source, &io->point, after, &retired))
		return found;
	if (!found || retired.number < ret->number)
		*ret = retired;
	return true;
}

/*
 * A log segment that was empty at the point stays so for this scan, whose other lengths may predate
 * its header. Its commit has already asked for the next scan.
 */
static void hide_later_log(struct upload_io *io, struct source_segment *segment)
{
	struct source_segment unused;

	if (segment->class != SOURCE_CLASS_TREE_LOG || segment->durable == 0 ||
	    segment->number > io->point.last ||
	    io->source->ops->point_find(io->source, &io->point, &segment->uuid, &unused))
		return;
	segment->durable = segment->length = 0;
	segment->final = false;
}

/* Later transactions may name atoms that the round does not wait for. */
static void cut_log(struct upload_io *io, struct source_segment *segment)
{
	struct source_segment cut;

	if (segment->class != SOURCE_CLASS_TREE_LOG ||
	    !io->source->ops->point_find(io->source, &io->point, &segment->uuid, &cut) ||
	    cut.durable >= segment->durable)
		return;
	segment->durable = cut.durable;
	segment->final = false;
}

static int add_new_segments(struct upload_io *io, struct upload_scan *scan)
{
	struct source_segment segment;

	for (uint32_t after = scan->after; next_segment(io, scan, after, &segment);
	     after = segment.number) {
		if (scan->count == scan->capacity && scan->count >= UPLOAD_SEGMENTS_MAX)
			return -E2BIG;
		int r = array_reserve(&scan->segments, &scan->capacity, scan->count + 1,
				      sizeof(*scan->segments));
		if (r < 0)
			return r;
		if (scan->pin == PIN_OPEN)
			hide_later_log(io, &segment);
		scan->segments[scan->count++] = segment;
	}
	return 0;
}

/* Limits SEGMENT to what a majority has. */
static void hold_back(struct remote_keeper *majority, struct upload_scan *scan,
		      struct source_segment *segment)
{
	uint64_t safe = majority->ops->safe_length(majority, &segment->uuid);
	if (safe >= segment->durable)
		return;
	segment->final = false;
	segment->durable = safe;
	scan->held_back = true;
	/* The root is held back along with its atoms. Files need all of the point's bytes. */
	if (segment->class < SOURCE_CLASS_TREE_LOG)
		segment->length = safe;
}

static void hold_back_root(struct segment_source *source, struct remote_keeper *majority,
			   struct upload_scan *scan)
{
	uint64_t safe = majority->ops->safe_root(majority);

	scan->held_back = safe < scan->root.seq;
	if (scan->held_back && source->ops->root_at(source, safe, &scan->root, nullptr) < 0)
		scan->root = (struct source_root){.seq = 0};
}

/* Reads the root before any length, so that the lengths cover everything that it references. */
static int begin_scan(struct upload_io *io, struct upload_scan *scan)
{
	struct segment_source *source = io->source;

	if (scan->pin != PIN_KEEP)
		upload_unpin(io);
	if (scan->pin == PIN_KEEP) {
		source->ops->root(source, &scan->root);
		return 0;
	}
	int r = source->ops->point_take(source, SOURCE_PIN_UPLOAD, &io->point);
	scan->root = io->point.root;
	scan->point_ns = io->point.time_ns;
	scan->point_last = io->point.last;
	return r;
}

static int scan_once(struct upload_io *io, struct upload_scan *scan, struct remote_keeper *majority)
{
	scan->count = scan->asked;
	int r = begin_scan(io, scan);
	if (r < 0)
		return r;
	if (majority)
		hold_back_root(io->source, majority, scan);
	for (size_t i = 0; i < scan->asked; i++) {
		const struct uuid uuid = scan->segments[i].uuid;
		scan->seen[i] = find_segment(io, &uuid, &scan->segments[i]);
		scan->segments[i].uuid = uuid;
	}
	r = add_new_segments(io, scan);
	for (size_t i = 0; r == 0 && i < scan->count; i++) {
		struct source_segment *segment = &scan->segments[i];
		if (i < scan->asked && !upload_is_readable(scan->seen[i]))
			continue;
		if (scan->pin == PIN_OPEN)
			cut_log(io, segment);
		segment->length = segment->durable;
		if (majority && upload_is_needed(segment))
			hold_back(majority, scan, segment);
	}
	return r;
}

static int note_changed(void *arg, uint32_t, const struct uuid *uuid)
{
	struct upload_removed *removed = arg;

	return ARRAY_APPEND(removed, uuids, *uuid);
}

static int find_removed(struct segment_source *source, struct upload_scan *scan)
{
	struct upload_removed *removed = &scan->removed;
	size_t kept = 0;

	scan->removals = source->ops->removals(source);
	removed->count = 0;
	const int r = segment_source_changes(source, &removed->cursor, note_changed, removed);
	for (size_t i = 0; i < removed->count; i++)
		if (source->ops->removed(source, &removed->uuids[i]))
			removed->uuids[kept++] = removed->uuids[i];
	removed->count = kept;
	removed->known = r == 0;
	return r == -ESTALE ? 0 : r;
}

/* The reuse of a UUID breaks the pin. A round that opened with that scan could miss segments. */
int upload_run_scan(struct upload_io *io, struct upload_scan *scan, struct remote_keeper *majority)
{
	int r = find_removed(io->source, scan);
	if (r < 0)
		return r;
	do
		r = scan_once(io, scan, majority);
	while (r == 0 && scan->pin == PIN_OPEN &&
	       io->source->ops->point_broken(io->source, &io->point));
	/* After the segments, so that no manifest retains a root whose atoms it lists as gone. */
	if (io->source->ops->root_oldest)
		scan->first_root = io->source->ops->root_oldest(io->source);
	/* Last, because the ranges of an imported segment are recorded before its bytes. */
	segment_ranges_done(&scan->lost);
	return r < 0 ? r : upload_read_lost(io->source, &scan->lost);
}
