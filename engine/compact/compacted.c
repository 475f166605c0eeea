/*
 * Reads a compacted segment as the union of its holders; engine/compact.h has the rules. A reader takes
 * no latch. If a holder was removed during its attempt, it starts again, and finds the replacement.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/le.h"
#include "engine/core.h"
#include "engine/part/class.h"

constexpr uint64_t GAP_MARK = UINT64_MAX << 8 * REMNANT_OFFSET_SIZE;

/* The holders during one attempt. */
struct attempt {
	struct engine_holders all;
	bool retired; /* ALL includes those */
	struct holder *complete;
	size_t count;
	uint64_t length;
	/* The first failure of a holder. While it is set, no byte is known to be freed. */
	struct reterr failure;
};

static void note_failure(struct attempt *attempt, int r, const struct reterr *why)
{
	if (attempt->failure.code == 0)
		(void)reterr_set(&attempt->failure, r, "%s",
				 why && why->code ? why->text : strerror(-r));
}

/* Damage may have shortened a remnant that was complete. */
static bool is_complete(const struct holder *holder)
{
	struct engine_segment *segment = holder->segment;

	segment_lock(segment);
	const bool complete = segment->state == SEGMENT_DAMAGED ||
			      (segment->length > 0 && segment->length >= holder->stored_length);
	segment_unlock(segment);
	return complete;
}

static void attempt_begin(struct attempt *ret, struct engine_segment *segment, bool retired)
{
	char text[UUID_TEXT_LENGTH + 1];

	*ret = (struct attempt){.retired = retired};
	if (engine_holders(segment_engine(segment), &segment->uuid, retired, &ret->all) == 0)
		ret->complete = calloc(ret->all.count + 1, sizeof(*ret->complete));
	if (!ret->complete) {
		note_failure(ret, -ENOMEM, nullptr);
		return;
	}
	for (size_t i = 0; i < ret->all.count; i++) {
		struct holder *holder = &ret->complete[ret->count];
		struct reterr why = {};
		const int r = holder_open(ret->all.items[i], holder, &why);
		if (r < 0 && r != -ENODATA)
			note_failure(ret, r, &why);
		if (r < 0 || !uuid_equal(&holder->origin, &segment->uuid) || !is_complete(holder))
			continue;
		ret->count++;
		ret->length = holder->length > ret->length ? holder->length : ret->length;
	}
	if (ret->count == 0 && ret->failure.code == 0)
		(void)reterr_set(&ret->failure, -ENOENT,
				 "segment %s was removed, or has not arrived",
				 uuid_format(&segment->uuid, text));
}

/* Returns whether the result of ATTEMPT is valid. Its failure stays readable. */
static bool attempt_end(struct attempt *attempt)
{
	bool valid = true;

	for (size_t i = 0; valid && i < attempt->all.count; i++) {
		struct engine_segment *holder = attempt->all.items[i];
		segment_lock(holder);
		valid = attempt->retired ? holder->state != SEGMENT_REMOVED
					 : !segment_is_removed(holder);
		segment_unlock(holder);
	}
	engine_holders_done(&attempt->all);
	free(attempt->complete);
	return valid;
}

struct engine_segment *compacted_of(const struct engine_segment *segment)
{
	return atomic_load(&segment->compacted);
}

bool engine_is_compacted(const struct engine_segment *segment)
{
	return compacted_of(segment) == segment;
}

/* ---- Bytes ---------------------------------------------------------------------------------- */

uint64_t compacted_gap_size(const uint8_t header[static ENGINE_FRAME_HEADER_SIZE])
{
	const uint64_t word = load_le64(header), size = word & ~GAP_MARK;

	return word >= GAP_MARK && header[sizeof(word)] == 0xff &&
			       size >= ENGINE_FRAME_HEADER_SIZE && size < ENGINE_FOREIGN_LENGTH_MAX
		       ? size
		       : 0;
}

static size_t size_until(uint64_t end, uint64_t offset, size_t size)
{
	return end - offset < size ? (size_t)(end - offset) : size;
}

static size_t fill_gap(struct engine_extent gap, uint8_t *data, size_t size, uint64_t offset)
{
	uint8_t head[sizeof(uint64_t)];

	size = size_until(gap.to, offset, size);
	memset(data, 0xff, size);
	store_le64(head, GAP_MARK | (gap.to - gap.from));
	if (offset - gap.from < sizeof(head))
		memcpy(data, head + (offset - gap.from),
		       size_until(gap.from + sizeof(head), offset, size));
	return size;
}

/* Reads from the run or gap at OFFSET. Returns the size, which is 0 at the end and after a failure. */
static size_t read_piece(struct attempt *attempt, uint8_t *data, size_t size, uint64_t offset,
			 unsigned flags)
{
	struct engine_extent gap = {0, attempt->length};
	char text[UUID_TEXT_LENGTH + 1];

	for (size_t i = 0; i < attempt->count; i++) {
		const struct holder *holder = &attempt->complete[i];
		struct reterr why = {};
		struct holder_run run;
		size_t got = 0;

		int r = holder_seek(holder, offset, &run, &why);
		if (r == 0 && run.is_gap) {
			gap.from = run.from > gap.from ? run.from : gap.from;
			gap.to = run.to < gap.to ? run.to : gap.to;
			continue;
		}
		if (r == 0)
			r = engine_read(segment_engine(holder->segment), holder->segment, data,
					size_until(run.to, offset, size),
					run.stored + offset - run.from, flags, &got, &why);
		if (got > 0)
			return got;
		note_failure(attempt, r < 0 ? r : -EBADMSG, &why);
	}
	if (attempt->failure.code || attempt->count == 0 || offset >= attempt->length)
		return 0;
	if (flags & ENGINE_READ_GAPS)
		return fill_gap(gap, data, size, offset);
	(void)reterr_set(&attempt->failure, -ENOENT,
			 "the atom at %s/%" PRIu64 " was freed by `protofs gc`",
			 uuid_format(&attempt->complete->origin, text), offset);
	return 0;
}

int compacted_read(struct engine_segment *segment, void *data, size_t size, uint64_t offset,
		   unsigned flags, size_t *ret, struct reterr *err)
{
	struct attempt attempt;

	do {
		attempt_begin(&attempt, segment, reads_retired(segment_engine(segment)));
		size_t got = 1;
		for (*ret = 0; got > 0 && *ret < size; *ret += got)
			got = read_piece(&attempt, (uint8_t *)data + *ret, size - *ret,
					 offset + *ret, flags);
	} while (!attempt_end(&attempt));
	if (*ret == size || attempt.failure.code == 0)
		return 0;
	return reterr_set(err, attempt.failure.code, "%s", attempt.failure.text);
}

/* ---- Frames --------------------------------------------------------------------------------- */

static int find_frame(struct attempt *attempt, frame_find_fn *find, uint64_t offset,
		      struct engine_frame *ret)
{
	for (size_t i = 0; i < attempt->count; i++) {
		struct engine_segment *holder = attempt->complete[i].segment;
		uint64_t stored;

		int r = engine_holder_locate(holder, offset, &stored);
		if (r == 0)
			r = find(segment_engine(holder), holder, stored, ret);
		if (r == 0) {
			ret->offset = offset;
			return 0;
		}
		if (r != -ENOENT)
			note_failure(attempt, r, nullptr);
	}
	return attempt->failure.code ? attempt->failure.code : -ENOENT;
}

int compacted_frame_at(struct engine_segment *segment, frame_find_fn *find, uint64_t offset,
		       struct engine_frame *ret)
{
	struct attempt attempt;
	int r;

	do {
		attempt_begin(&attempt, segment, reads_retired(segment_engine(segment)));
		r = find_frame(&attempt, find, offset, ret);
	} while (!attempt_end(&attempt));
	return r;
}

/* Several holders are merged one frame at a time. */
static int list_frames(const struct attempt *attempt, uint64_t from, struct engine_frame *frames,
		       size_t count, size_t *ret)
{
	int r = attempt->failure.code == -ENOENT ? 0 : attempt->failure.code;

	*ret = 0;
	if (r == 0 && attempt->count == 1)
		return engine_holder_frames(attempt->complete->segment, from, frames, count, ret);
	while (r == 0 && *ret < count) {
		struct engine_frame first = {.offset = UINT64_MAX}, frame;
		for (size_t i = 0, n = 0; r == 0 && i < attempt->count; i++) {
			r = engine_holder_frames(attempt->complete[i].segment, from, &frame, 1, &n);
			if (r == 0 && n > 0 && frame.offset < first.offset)
				first = frame;
		}
		if (first.offset == UINT64_MAX)
			break;
		frames[(*ret)++] = first;
		from = first.offset + 1;
	}
	return r;
}

int compacted_frames(struct engine_segment *segment, uint64_t from, struct engine_frame *frames,
		     size_t count, size_t *ret)
{
	struct attempt attempt;
	int r;

	do {
		attempt_begin(&attempt, segment, false);
		r = list_frames(&attempt, from, frames, count, ret);
	} while (!attempt_end(&attempt));
	return r;
}

/* ---- The whole segment ---------------------------------------------------------------------- */

static void add_info(struct engine_segment_info *sum, struct engine_segment *holder)
{
	struct engine_segment_info info;

	engine_segment_info(segment_engine(holder), holder, &info);
	sum->node = info.node;
	sum->created_ns = info.created_ns;
	sum->modified_ns = info.modified_ns > sum->modified_ns ? info.modified_ns
							       : sum->modified_ns;
	sum->physical += info.physical;
	sum->remote += info.remote;
	sum->asks |= info.asks;
	sum->writers += info.writers;
}

/* It is never final, since the next compaction frees more of it. */
void compacted_info(struct engine_segment *segment, struct engine_segment_info *ret)
{
	struct attempt attempt;

	do {
		attempt_begin(&attempt, segment, reads_retired(segment_engine(segment)));
		*ret = (struct engine_segment_info){
			.uuid = segment->uuid,
			.number = engine_segment_number(segment),
			.class = class_is_marked_log(&segment->uuid) ? ENGINE_CLASS_LOG
								     : ENGINE_CLASS_FOREIGN,
			.state = ENGINE_SEGMENT_SEALED,
		};
		ret->length = ret->durable = ret->sealed = ret->frames_end = attempt.length;
		for (size_t i = 0; i < attempt.all.count; i++)
			add_info(ret, attempt.all.items[i]);
	} while (!attempt_end(&attempt));
	if (attempt.count == 0)
		ret->state = attempt.failure.code == -ENOENT ? ENGINE_SEGMENT_REMOVED
							     : ENGINE_SEGMENT_DAMAGED;
}

/* The oldest holder stands for the segment. If it is removed, a listing has the next one still ahead. */
static bool stands_for(const struct engine_segment *holder, struct engine_segment *segment)
{
	struct attempt attempt;
	bool stands;

	if (!engine_is_compacted(segment))
		return holder == segment;
	do {
		attempt_begin(&attempt, segment, false);
		stands = attempt.count > 0 && attempt.complete[0].segment == holder;
	} while (!attempt_end(&attempt));
	return stands;
}

int engine_segment_next_addressed(struct engine *e, uint32_t *cursor, struct engine_segment **ret,
				  struct reterr *err)
{
	for (struct engine_segment *stored; (stored = engine_segment_next(e, *cursor));) {
		struct reterr why = {};
		struct holder holder;

		*cursor = engine_segment_number(stored);
		const int r = holder_open(stored, &holder, &why);
		/* A repair has given up both tables, and so the name of the origin. */
		const bool is_lost = r < 0 && damage_find(stored, ENGINE_DAMAGE_LOST, 0,
							  REMNANT_HEAD_SIZE, nullptr);
		if (r == -ENOENT || r == -ENODATA || is_lost)
			continue;
		if (r < 0)
			return reterr_set(err, r, "%s", why.text);
		*ret = engine_segment_find(e, &holder.origin);
		if (*ret && stands_for(stored, *ret))
			return 1;
	}
	return 0;
}

struct engine_pointer engine_pointer_stored(struct engine *e, const struct engine_pointer *pointer)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};

	if (!engine_has_remnants(e, &pointer->segment) ||
	    engine_holders(e, &pointer->segment, false, &holders) < 0)
		return *pointer;
	for (size_t i = 0; i < holders.count; i++) {
		struct engine_pointer stored = {.segment = holders.items[i]->uuid};
		if (engine_holder_locate(holders.items[i], pointer->offset, &stored.offset) == 0)
			return stored;
	}
	return *pointer;
}

bool engine_kept_atom(struct engine *e, const struct engine_pointer *pointer)
{
	struct engine_segment *segment = engine_segment_find(e, &pointer->segment);

	return segment && engine_is_compacted(segment) &&
	       engine_frame_size_at(e, segment, pointer->offset, &(struct engine_frame){}) == 0;
}
