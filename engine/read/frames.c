/*
 * Finds and lists a segment's atoms: by the index of a sealed part or of the remote, or by following
 * frame headers from the first frame of a page or block, or from a nearer mark (frame_marks.h).
 *
 * A lost header ends the listing, unless an index predates the loss. Later atoms are then found only
 * by their pointers. An index also ends at the first gap in a plain copy of a compacted segment
 * (ENGINE_READ_GAPS), but the headers lead on from there.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/model/root_history.h"
#include "engine/core.h"
#include "engine/follow.h"
#include "engine/ship.h"

constexpr int WALK_WINDOW = 4096;
constexpr int BOUNDARIES_AT_ONCE = 128;

/* A lookup does not fetch the remote's index, so that cached atoms stay readable in an outage. */
enum walk_purpose { WALK_LOOKUP, WALK_LIST, WALK_LIST_RECENT };

/* Reads frame headers one after the other, through a window of the stream. */
struct walk {
	struct engine *e;
	struct engine_segment *segment;
	enum walk_purpose purpose;
	uint64_t window_at;
	size_t window_size;
	uint8_t window[WALK_WINDOW];
	bool bad;     /* the last header was invalid or lost, as opposed to unreadable */
	uint64_t gap; /* if a gap begins in its place, the size of that */
};

/* -ENODATA the stream ends inside the header; -EBADMSG invalid or corrupt. */
static int walk_header(struct walk *walk, uint64_t offset, uint64_t *ret_size, uint8_t *ret_format)
{
	walk->gap = 0;
	walk->bad = damage_find(walk->segment, ENGINE_DAMAGE_LOST, offset,
				offset + ENGINE_FRAME_HEADER_SIZE, nullptr);
	if (walk->bad)
		return -EBADMSG;
	if (offset < walk->window_at ||
	    offset + ENGINE_FRAME_HEADER_SIZE > walk->window_at + walk->window_size) {
		/* The window ends with the block of the header, so that no further one is read. */
		const size_t rest = WALK_WINDOW - (size_t)(offset % WALK_WINDOW);
		const unsigned flags = walk->purpose == WALK_LIST_RECENT ? ENGINE_READ_RECENT : 0U;
		int r = engine_read(walk->e, walk->segment, walk->window,
				    rest < ENGINE_FRAME_HEADER_SIZE ? WALK_WINDOW : rest, offset,
				    flags, &walk->window_size, nullptr);
		if (r == -EBADMSG) /* perhaps only the read-ahead reached a corrupt chunk */
			r = engine_read(walk->e, walk->segment, walk->window,
					ENGINE_FRAME_HEADER_SIZE, offset, 0, &walk->window_size,
					nullptr);
		walk->window_at = offset;
		if (r < 0) {
			walk->window_size = 0;
			return r;
		}
	}
	size_t skip = (size_t)(offset - walk->window_at);
	struct slice in = {.data = walk->window + skip, .size = walk->window_size - skip};
	int r = frame_header_take(&in, ret_size, ret_format);
	walk->bad = r == -EBADMSG;
	walk->gap = walk->bad ? compacted_gap_size(walk->window + skip) : 0;
	return r;
}

/* Lists the frames from FROM on whose headers end before END. A frame starts at OFFSET. */
static int walk_frames(struct walk *walk, uint64_t offset, uint64_t end, uint64_t from,
		       struct engine_frame *frames, size_t count, size_t *ret)
{
	struct frame_marks *marks = &walk->e->frame_marks;
	const uint32_t number = engine_segment_number(walk->segment);

	offset = frame_marks_find(marks, number, offset, from);
	while (*ret < count && offset + ENGINE_FRAME_HEADER_SIZE <= end) {
		struct engine_frame frame = {.offset = offset};
		int r = walk_header(walk, offset, &frame.size, &frame.format);
		if (walk->gap > 0) {
			offset += walk->gap;
			continue;
		}
		if (r == -ENODATA || walk->bad)
			return 0; /* no further frames */
		if (r < 0)
			return r;
		frame_marks_add(marks, number, offset);
		if (offset >= from)
			frames[(*ret)++] = frame;
		offset += ENGINE_FRAME_HEADER_SIZE + frame.size;
	}
	return 0;
}

/* Segment locked: the first frame that starts in the page of FROM or a later page. */
static bool open_part_first_frame(const struct open_part *open_part, uint64_t from, uint64_t *ret)
{
	uint64_t page = from > open_part->start ? (from - open_part->start) / PART_PAGE_SIZE : 0;
	uint64_t pages = (open_part->accepted + PART_PAGE_SIZE - 1) / PART_PAGE_SIZE;

	for (; page < pages; page++) {
		if (open_part->first[page] == INDEX_NO_FRAME)
			continue;
		*ret = open_part->start + open_part->first[page] - INDEX_BIAS;
		return true;
	}
	return false;
}

/* Frames of a part that is not sealed, whose headers end before END. */
static int open_part_frames(struct walk *walk, struct part *part, uint64_t end, uint64_t from,
			    struct engine_frame *frames, size_t count, size_t *ret)
{
	uint64_t offset;

	*ret = 0;
	segment_lock(walk->segment);
	bool any = open_part_first_frame(part->open_part, from, &offset);
	segment_unlock(walk->segment);
	return any ? walk_frames(walk, offset, end, from, frames, count, ret) : 0;
}

static int part_frames(struct walk *walk, struct part *part, uint64_t end, uint64_t from,
		       struct engine_frame *frames, size_t count, size_t *ret)
{
	struct sealed *sealed;

	if (part->open_part)
		return open_part_frames(walk, part, end, from, frames, count, ret);
	int r = part_acquire_sealed(walk->e, &walk->segment->uuid, part, nullptr, &sealed);
	if (r < 0)
		return r;
	r = sealed_frames(sealed, from, frames, count, ret);
	part_release_sealed(walk->e, part, sealed);
	return r;
}

/* The part with number AT, counted from the one that holds FROM; nullptr at the end. Referenced. */
static struct part *part_from(struct engine_segment *segment, uint64_t from, size_t at,
			      uint64_t *ret_end)
{
	struct part *found = nullptr;

	segment_lock(segment);
	size_t i = 0;
	while (i + 1 < segment->part_count && segment->parts[i + 1]->start <= from)
		i++;
	if (segment->state != SEGMENT_REMOVED && i + at < segment->part_count) {
		found = segment->parts[i + at];
		part_ref(found);
		*ret_end = found->open_part && found->open_part == segment->open_part
				   ? segment->length
				   : found->end;
	}
	segment_unlock(segment);
	return found;
}

/* ---- Segments without a local index: inherited, or corrupt ----------------------------------- */

/* A frame offset at or before FROM to scan from: a nearby mark, or else the reader's hint. */
static int remote_frame_before(struct walk *walk, uint64_t from, uint64_t *ret)
{
	struct engine_segment *segment = walk->segment;
	struct remote_reader *reader = walk->e->options.reader;
	uint64_t hint = 0;
	const uint64_t low = from > FRAME_MARKS_SPAN ? from - FRAME_MARKS_SPAN - 1 : 0;
	const uint64_t mark =
		frame_marks_find(&walk->e->frame_marks, engine_segment_number(segment), low, from);
	const bool near = mark > low &&
			  !damage_find(segment, ENGINE_DAMAGE_LOST, mark, from + 1, nullptr);

	*ret = near ? mark : 0;
	if (near || low == 0 || !reader || !segment_parts_are_copies(segment))
		return 0;
	int r = reader->ops->frame_before(reader, &segment->uuid, from, &hint, nullptr);
	if ((r == -ENOENT || r == -EBADMSG) &&
	    damage_find(segment, ENGINE_DAMAGE_LOST, 0, from + 1, nullptr))
		return 0; /* the hint was lost with its object */
	if (r < 0)
		return r == -ENOENT ? -EBADMSG : r;
	if (hint > from)
		return -EBADMSG;
	*ret = hint;
	return 0;
}

bool engine_is_indexable(struct engine_segment *segment)
{
	return !engine_class_is_tree(segment->class) && !uuid_is_root_batch(&segment->uuid) &&
	       !(segment->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&segment->uuid)) &&
	       !damage_find(segment, ENGINE_DAMAGE_LOST, 0, UINT64_MAX, nullptr);
}

/*
 * Lists frames as far as the remote's index has them, and advances WANTED->from past them. Returns
 * whether that offset is then known to be a boundary between frames.
 */
static bool remote_frames(struct remote_reader *reader, struct remote_frames *wanted,
			  struct engine_frame *frames, size_t count, size_t *ret)
{
	uint64_t offsets[BOUNDARIES_AT_ONCE];
	bool known = false;

	while (reader->ops->optional.boundaries && *ret < count && wanted->from < wanted->length) {
		const size_t left = count - *ret;
		const size_t n = reader->ops->optional.boundaries(
			reader, wanted, offsets,
			left < BOUNDARIES_AT_ONCE ? left + 1 : BOUNDARIES_AT_ONCE);
		if (n == 0 || offsets[n - 1] == wanted->from)
			break;
		for (size_t i = 0; i + 1 < n; i++)
			frames[(*ret)++] = (struct engine_frame){
				.offset = offsets[i],
				.size = offsets[i + 1] - offsets[i] - ENGINE_FRAME_HEADER_SIZE};
		wanted->from = offsets[n - 1];
		known = true;
	}
	return known;
}

/* Follows the headers of those frames that the remote's index lacks. */
static int unindexed_frames(struct walk *walk, uint64_t from, struct engine_frame *frames,
			    size_t count, size_t *ret)
{
	struct engine_segment *segment = walk->segment;
	struct remote_reader *reader = walk->e->options.reader;
	uint64_t offset;

	segment_lock(segment);
	const uint64_t length = segment->length;
	struct remote_frames wanted = {segment->uuid, segment->created_ns, length, from,
				       .may_fetch = walk->purpose != WALK_LOOKUP};
	segment_unlock(segment);
	if (from >= length || count == 0)
		return 0;
	if (reader && !engine_is_local(segment) && engine_is_indexable(segment) &&
	    remote_frames(reader, &wanted, frames, count, ret))
		return walk_frames(walk, wanted.from, length, wanted.from, frames, count, ret);
	int r = remote_frame_before(walk, from, &offset);
	return r < 0 ? r : walk_frames(walk, offset, length, from, frames, count, ret);
}

/* A download has indexed the zeros of a lost range, whereas the remote knows the frames after it. */
static bool lacks_index(struct engine_segment *segment)
{
	return segment_parts_are_copies(segment) &&
	       (engine_bytes_in(segment, ENGINE_ABSENT) > 0 ||
		damage_find(segment, ENGINE_DAMAGE_LOST, 0, UINT64_MAX, nullptr));
}

static int frames_after_gap(struct walk *walk, uint64_t from, struct engine_frame *frames,
			    size_t count, size_t *ret)
{
	struct engine_segment_info info;
	uint64_t size;
	uint8_t format;

	engine_segment_info(walk->e, walk->segment, &info);
	if (info.frames_end + ENGINE_FRAME_HEADER_SIZE > info.length ||
	    engine_class_is_tree(info.class))
		return 0;
	const int r = walk_header(walk, info.frames_end, &size, &format);
	if (walk->gap == 0)
		return r == -ENODATA || r == -EBADMSG ? 0 : r;
	return walk_frames(walk, info.frames_end, info.length, from, frames, count, ret);
}

/* The last frame may be incomplete, and those after a lost range may be spurious. */
static int list_frames(struct engine *e, struct engine_segment *segment, enum walk_purpose purpose,
		       uint64_t from, struct engine_frame *frames, size_t count, size_t *ret)
{
	struct walk walk = {.e = e, .segment = segment, .purpose = purpose};
	size_t n = 0;

	*ret = 0;
	int r = segment_load_parts(segment, nullptr);
	bool absent = lacks_index(segment);
	for (size_t at = 0; r == 0 && n < count && !absent; at++) {
		uint64_t end;
		size_t got = 0;
		struct part *part = part_from(segment, from, at, &end);
		if (!part)
			break;
		absent = part->location == ENGINE_ABSENT;
		if (!absent)
			r = part_frames(&walk, part, end, from, frames + n, count - n, &got);
		part_unref(part);
		/* Offsets must increase, or a listing would never end. */
		if (r == 0 && got && n && frames[n].offset <= frames[n - 1].offset)
			r = -EBADMSG;
		n += got;
	}
	/* The segment may have been shed meanwhile. */
	if (absent || lacks_index(segment) ||
	    ((r == -EBADMSG || r == -EIO) &&
	     (e->options.others || segment_parts_are_copies(segment)))) {
		n = 0;
		r = unindexed_frames(&walk, from, frames, count, &n);
	} else if (r == 0 && n == 0) {
		r = frames_after_gap(&walk, from, frames, count, &n);
	}
	*ret = n;
	return r;
}

/*
 * Lowers *END to the first header that an index has taken from the zeros of a lost range, which
 * parse as empty frames.
 */
static int find_spurious(struct engine *e, struct engine_segment *segment, uint64_t *end)
{
	for (struct segment_range lost = {};
	     damage_find(segment, ENGINE_DAMAGE_LOST, lost.to, UINT64_MAX, &lost) &&
	     lost.from < *end;) {
		const uint64_t from = lost.from > INDEX_BIAS ? lost.from - INDEX_BIAS : 0;
		struct engine_frame frame = {};
		size_t n;

		int r = list_frames(e, segment, WALK_LOOKUP, from, &frame, 1, &n);
		if (r < 0)
			return r;
		const bool predates_loss = frame.size > 0 && frame.offset >= lost.from &&
					   frame.offset + ENGINE_FRAME_HEADER_SIZE <= lost.to;
		if (n == 0)
			*end = from;
		else if (frame.offset < lost.to && frame.offset < *end && !predates_loss)
			*end = frame.offset;
	}
	return 0;
}

static int whole_frames(struct engine *e, struct engine_segment *segment, enum walk_purpose purpose,
			uint64_t from, struct engine_frame *frames, size_t count, size_t *ret)
{
	size_t n;

	*ret = 0;
	int r = list_frames(e, segment, purpose, from, frames, count, &n);
	if (r < 0 || n == 0)
		return r;
	uint64_t end = frames[n - 1].offset + ENGINE_FRAME_HEADER_SIZE;
	r = segment_parts_are_copies(segment) ? 0 : find_spurious(e, segment, &end);
	if (r < 0)
		return r;
	while (n && frames[n - 1].offset >= end)
		n--;

	/* The last one may not be whole yet. */
	segment_lock(segment);
	uint64_t length = segment->length;
	segment_unlock(segment);
	while (n && (frames[n - 1].offset + ENGINE_FRAME_HEADER_SIZE > length ||
		     frames[n - 1].size > length - frames[n - 1].offset - ENGINE_FRAME_HEADER_SIZE))
		n--;
	*ret = n;
	return 0;
}

static int live_frames(struct engine *e, struct engine_segment *segment, enum walk_purpose purpose,
		       uint64_t from, struct engine_frame *frames, size_t count, size_t *ret)
{
	const int r = whole_frames(e, segment, purpose, from, frames, count, ret);

	return compacted_of(segment)
		       ? compacted_frames(compacted_of(segment), from, frames, count, ret)
		       : r;
}

int engine_frames(struct engine *e, struct engine_segment *segment, uint64_t from,
		  struct engine_frame *frames, size_t count, size_t *ret)
{
	return live_frames(e, segment, WALK_LIST, from, frames, count, ret);
}

int engine_recent_frames(struct engine *e, struct engine_segment *segment, uint64_t from,
			 struct engine_frame *frames, size_t count, size_t *ret)
{
	return live_frames(e, segment, WALK_LIST_RECENT, from, frames, count, ret);
}

static bool segment_is_damaged(struct engine_segment *segment)
{
	segment_lock(segment);
	bool damaged = segment->state == SEGMENT_DAMAGED;
	segment_unlock(segment);
	return damaged;
}

/* No listing reaches OFFSET, so a plausible header there is taken for a frame. */
static int frame_after_loss(struct walk *walk, uint64_t offset, struct engine_frame *ret)
{
	struct engine_frame frame = {.offset = offset};

	int r = walk_header(walk, offset, &frame.size, &frame.format);
	if (r < 0)
		return r == -ENODATA ? -ENOENT : r;
	segment_lock(walk->segment);
	const uint64_t left = walk->segment->length - offset - ENGINE_FRAME_HEADER_SIZE;
	segment_unlock(walk->segment);
	if (frame.size > left)
		return -ENOENT;
	*ret = frame;
	return 0;
}

static int stored_frame_at(struct engine *e, struct engine_segment *segment, uint64_t offset,
			   struct engine_frame *ret)
{
	struct walk walk = {.e = e, .segment = segment};
	struct engine_frame frame;
	uint64_t size;
	size_t n;

	int r = whole_frames(e, segment, WALK_LOOKUP, offset, &frame, 1, &n);
	if (r < 0)
		return r;
	/* Past the point where corruption truncated a segment, absence is unknown. */
	if (n == 0 && segment_is_damaged(segment))
		return -EIO;
	if (n == 0 &&
	    damage_find(segment, ENGINE_DAMAGE_LOST, 0, offset + ENGINE_FRAME_HEADER_SIZE, nullptr))
		return frame_after_loss(&walk, offset, ret);
	if (n == 0 || frame.offset != offset)
		return -ENOENT;
	r = walk_header(&walk, offset, &size, &frame.format);
	if (r == 0 && size != frame.size)
		r = -EBADMSG;
	if (r < 0)
		return r == -ENODATA ? -ENOENT : r;
	*ret = frame;
	return 0;
}

static int stored_frame_size_at(struct engine *e, struct engine_segment *segment, uint64_t offset,
				struct engine_frame *ret)
{
	struct engine_frame frame = {};
	size_t n = 0;

	if (!engine_is_local(segment) && engine_is_indexable(segment)) {
		const int r = whole_frames(e, segment, WALK_LOOKUP, offset, &frame, 1, &n);
		if (r < 0)
			return r;
	}
	if (n == 0 || frame.offset != offset)
		return stored_frame_at(e, segment, offset, ret);
	*ret = (struct engine_frame){.offset = offset, .size = frame.size};
	return 0;
}

static int find_frame(struct engine_segment *segment, frame_find_fn *find, uint64_t offset,
		      struct engine_frame *ret)
{
	const int r = compacted_of(segment) ? -ENOENT
					    : find(segment_engine(segment), segment, offset, ret);

	return r < 0 && compacted_of(segment)
		       ? compacted_frame_at(compacted_of(segment), find, offset, ret)
		       : r;
}

int engine_frame_at(struct engine *, struct engine_segment *segment, uint64_t offset,
		    struct engine_frame *ret)
{
	return find_frame(segment, stored_frame_at, offset, ret);
}

int engine_frame_size_at(struct engine *, struct engine_segment *segment, uint64_t offset,
			 struct engine_frame *ret)
{
	return find_frame(segment, stored_frame_size_at, offset, ret);
}

/* Segment locked: a frame of OPEN_PART from which one can walk to the first header that ends after END. */
static bool open_part_frame_before(const struct open_part *open_part, uint64_t end, uint64_t *ret)
{
	for (uint64_t page = (end - open_part->start) / PART_PAGE_SIZE + 1; page-- > 0;) {
		if (page >= open_part->geometry.data_size / PART_PAGE_SIZE ||
		    open_part->first[page] == INDEX_NO_FRAME)
			continue;
		*ret = open_part->start + open_part->first[page] - INDEX_BIAS;
		if (*ret <= end)
			return true;
	}
	return open_part_first_frame(open_part, end, ret);
}

void segment_note_frames(struct engine_segment *segment, const struct open_part *old)
{
	struct walk walk = {.e = segment_engine(segment), .segment = segment};
	uint64_t at, size;
	uint8_t format;

	segment_lock(segment);
	struct open_part *open_part = segment->open_part;
	uint64_t length = segment->length;
	bool any = open_part_frame_before(old, open_part->start, &at);
	segment_unlock(segment);
	while (any && at + ENGINE_FRAME_HEADER_SIZE <= length) {
		if (walk_header(&walk, at, &size, &format) < 0)
			return; /* end of frames, or unreadable; sealing reindexes */
		if (at + ENGINE_FRAME_HEADER_SIZE > open_part->start) {
			segment_lock(segment);
			open_part_note_frame(open_part, at, size);
			segment_unlock(segment);
		}
		at += ENGINE_FRAME_HEADER_SIZE + size;
	}
}

int segment_frames_behind(struct engine_segment *segment, const struct sealed *sealed,
			  uint64_t last, struct frame_scan *ret, struct reterr *err)
{
	const struct sealed_header *header = &sealed->header;
	uint8_t carry[ENGINE_FRAME_HEADER_SIZE] = {};
	uint64_t end = header->start + header->length;
	size_t got = 0;

	if (last > end)
		return reterr_set(err, -EBADMSG,
				  "the table puts the end of the frames at byte %" PRIu64
				  ", past the end of the part at %" PRIu64,
				  last, header->start);
	if (header->frames_bad) {
		/* The frames may already have ended in an earlier part. */
		frame_scan_init(ret, end, end, nullptr);
		ret->current = ret->next =
			header->frames_next == header->start ? last : header->frames_next;
		ret->bad = true;
		return 0;
	}
	if (header->frames_next < end) {
		size_t size = (size_t)(end - header->frames_next);
		int r = engine_read(segment_engine(segment), segment, carry, size,
				    header->frames_next, ENGINE_READ_FILL, &got, err);
		if (r < 0 || got != size)
			return r < 0 ? r : -EIO;
	}
	int r = sealed_last_frame(sealed, &last);
	if (r < 0 && r != -ENOENT)
		return r;
	frame_scan_init(ret, end, header->frames_next, carry);
	if (header->frames_next > end) /* it is not whole yet */
		ret->current = last;
	return 0;
}

/* Uses the last part's table, since its bytes may be evicted. */
int segment_load_frames(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct frame_scan scan;
	struct sealed *sealed;

	int r = segment_load_parts(segment, err);
	if (r < 0)
		return r;
	segment_lock(segment);
	bool known = segment->loaded == LOADED_FRAMES;
	uint64_t last = segment->frames_end;
	struct part *part = segment->part_count ? segment->parts[segment->part_count - 1] : nullptr;
	if (part)
		part_ref(part);
	segment_unlock(segment);

	frame_scan_init(&scan, 0, 0, nullptr);
	if (!known && part) {
		invariant(!part->open_part && part->location != ENGINE_ABSENT);
		r = part_acquire_sealed(e, &segment->uuid, part, err, &sealed);
		if (r == 0) {
			r = segment_frames_behind(segment, sealed, last, &scan, err);
			part_release_sealed(e, part, sealed);
		}
		if (r == 0 && frame_scan_end(&scan) != last)
			r = reterr_set(err, -EBADMSG,
				       "the last complete frame ends at byte %" PRIu64
				       " according to the catalogue, but at %" PRIu64
				       " according to the last part's table",
				       last, frame_scan_end(&scan));
	}
	part_unref(part);
	segment_lock(segment);
	if (r == 0 && segment->loaded != LOADED_FRAMES) {
		segment->frames = scan;
		segment->loaded = LOADED_FRAMES;
	}
	segment_unlock(segment);
	return r;
}
