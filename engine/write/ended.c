/*
 * Seals a segment's ended parts, oldest first: each needs the frame state in its predecessor's
 * table.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/part/block_sums.h"

constexpr int SEAL_RETRY_MS = 60 * 1000;

int segment_frames_before(struct engine_segment *segment, struct part *before,
			  struct seal_request *request, uint8_t *carry, struct reterr *err)
{
	const uint64_t start = request->start;
	struct engine *e = segment_engine(segment);
	struct sealed *sealed;
	size_t got = 0;

	request->header_start = 0;
	if (!before)
		return 0;
	int r = part_acquire_sealed(e, &segment->uuid, before, err, &sealed);
	if (r < 0)
		return r;
	request->header_start = sealed->header.frames_next;
	request->frames_bad = sealed->header.frames_bad;
	part_release_sealed(e, before, sealed);
	if (request->frames_bad || request->header_start >= start) {
		if (request->frames_bad)
			request->header_start = start;
		return 0;
	}
	size_t size = (size_t)(start - request->header_start);
	if (size >= ENGINE_FRAME_HEADER_SIZE)
		return reterr_set(err, -EBADMSG, "the table of a part contradicts the next part");
	r = engine_read(e, segment, carry, size, request->header_start, ENGINE_READ_FILL, &got,
			err);
	request->header = carry;
	return r == 0 && got != size ? -EIO : r;
}

/* Segment locked: the oldest part that is ended and not sealed, referenced, and the one before it. */
static struct part *next_ended(struct engine_segment *segment, struct part **ret_before)
{
	segment_assert_locked(segment);
	*ret_before = nullptr;
	for (size_t i = 0; i < segment->part_count; i++) {
		struct part *part = segment->parts[i];
		if (!part->open_part || part->open_part == segment->open_part)
			continue;
		if (i > 0) {
			*ret_before = segment->parts[i - 1];
			part_ref(*ret_before);
		}
		part_ref(part);
		return part;
	}
	return nullptr;
}

/* Recovered bytes may be only in the page cache. Sealing waits until they can be rewritten. */
static int rewrite_recovered(const struct part *part, struct reterr *err)
{
	if (!part->open_part->recovered)
		return 0;
	int r = open_part_rewrite_last(part->open_part);
	if (r >= 0)
		return 0;
	return reterr_set(err, r, "cannot write a recovered part: %s%s", strerror(-r),
			  r == -EIO ? ". Check the disk, and run `protofs fsck --repair`" : "");
}

static void report_damage(struct engine *e, const struct reterr *damage)
{
	struct reterr event;

	(void)reterr_set(
		&event, -EBADMSG,
		"%s, at or after that offset. Check the disk: `protofs scrub` names the files, and all others can be read",
		damage->text);
	engine_report(e, &event);
}

static int seal_one(struct engine_segment *segment, struct part *part, struct part *before,
		    struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	uint8_t carry[ENGINE_FRAME_HEADER_SIZE];
	uint8_t *head = nullptr;
	struct sealed_header header;
	struct reterr damage = {};
	struct seal_request request = {.disk = e->disk,
				       .geometry = e->geometry,
				       .segment = segment->uuid,
				       .start = part->start,
				       .limit = part->end,
				       .length_min = part->end - part->start,
				       .cached = part->open_part->recovered,
				       .written = part->open_part->sums,
				       .frames = &part->open_part->frames,
				       .epoch = part->open_part->epoch};

	/*
	 * These are read by offset, so corruption stays local. In a log it would cost all that
	 * follows.
	 */
	if (segment->class == ENGINE_CLASS_TREE_DATA || segment->class == ENGINE_CLASS_TREE_RUN)
		request.ret_damage = &damage;
	int r = rewrite_recovered(part, err);
	if (r == 0)
		r = segment_frames_before(segment, before, &request, carry, err);
	if (r == 0)
		r = segment_read_head(segment, part->start, &head, err);
	if (r < 0)
		return r;
	request.head = head;
	r = seal_part(&request, &header, err);
	if (r == -ENOSPC && reserve_release(e))
		r = seal_part(&request, &header, err);
	free(head);
	if (r == 0 && damage.code)
		report_damage(e, &damage);
	if (r == 0 && header.length != part->end - part->start)
		r = reterr_set(err, -EBADMSG,
			       "a sealed part's length differs from the acknowledged length");
	if (r == 0)
		block_sums_write(e->disk, &segment->uuid, part->open_part->sums);
	return r;
}

/* Segment locked: replaces the ended part by the sealed one. */
static int replace_part(struct engine_segment *segment, struct part *ended)
{
	segment_assert_locked(segment);
	const struct clock *clock = segment_engine(segment)->clock;
	struct part *sealed;
	int r = part_new(ended->start, ended->end, nullptr, &sealed);
	if (r < 0)
		return r;
	atomic_store(&sealed->used_ns, clock->wall_ns(clock));
	sealed->sealed_after = atomic_load(&segment_engine(segment)->surveys.begun);
	for (size_t i = 0; i < segment->part_count; i++) {
		if (segment->parts[i] != ended)
			continue;
		segment->parts[i] = sealed;
		disk_usage_touch(segment);
		if (segment->sealed < sealed->end)
			segment->sealed = sealed->end;
		part_ref(sealed);
		ended->successor = sealed;
		part_unref(ended);
		return 0;
	}
	part_unref(sealed); /* the segment was removed meanwhile */
	return 0;
}

static void seal_failed(struct engine_segment *segment, int result, const struct reterr *err)
{
	struct engine *e = segment_engine(segment);

	segment_lock(segment);
	segment->seal_retry_ms = e->clock->now_ms(e->clock) + SEAL_RETRY_MS;
	if (result == -EBADMSG)
		segment_enter(segment, SEGMENT_DAMAGED);
	segment_unlock(segment);
	if (result == -EBADMSG)
		engine_note_damage(e, err);
}

/* Segment locked: records the segment as sealed once no ended part is left. Drops the lock. */
static int all_sealed(struct engine_segment *segment, struct reterr *err)
{
	segment_assert_locked(segment);
	if (segment->open_part || segment->state != SEGMENT_OPEN ||
	    segment_latched(segment, SEGMENT_APPENDING | SEGMENT_GROWING | SEGMENT_IMPORTING))
		return 0;
	/* An append that comes now waits: its new part must be recorded after this. */
	segment_take(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	int r = segment_record(segment, CATALOGUE_SEALED, err);
	segment_lock(segment);
	if (r == 0) {
		/* In this order: engine_seal() waits only for the segments that are in the list. */
		segment_enter(segment, SEGMENT_SEALED);
		segment_unlock(segment);
		segment_unlist_open(segment);
		segment_lock(segment);
	}
	segment_release(segment, SEGMENT_APPENDING);
	return r;
}

int segment_seal_ended(struct engine_segment *segment, bool asked, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct reterr cause = {};
	int r = 0;

	segment_lock(segment);
	segment_await(segment, SEGMENT_SEALING);
	if (segment->state == SEGMENT_REMOVED || segment->state == SEGMENT_DAMAGED ||
	    (!asked && e->clock->now_ms(e->clock) < segment->seal_retry_ms)) {
		segment_unlock(segment);
		return 0;
	}
	segment_take(segment, SEGMENT_SEALING);
	for (;;) {
		struct part *before;
		struct part *part = next_ended(segment, &before);
		if (!part)
			break;
		r = segment_checkpoint(segment, part->open_part);
		open_part_shrink(part->open_part);
		segment_unlock(segment);
		if (r < 0)
			(void)reterr_set(&cause, r,
					 "cannot write the last commits of a part in place: %s",
					 strerror(-r));
		else
			r = seal_one(segment, part, before, &cause);
		segment_lock(segment);
		if (r == 0)
			r = replace_part(segment, part);
		part_unref(part);
		part_unref(before);
		if (r < 0)
			break;
		atomic_fetch_add(&e->counters.parts_sealed, 1);
	}
	if (r == 0)
		r = all_sealed(segment, &cause);
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	if (r < 0) {
		seal_failed(segment, r, &cause);
		return reterr_set(err, r, "%s", cause.text);
	}
	reserve_restore(e);
	engine_changed(e); /* it may be final now */
	return 0;
}

static int seal_segment(struct engine_segment *segment, struct reterr *err)
{
	int r = 0;

	segment_lock(segment);
	const bool was_damaged = segment->state == SEGMENT_DAMAGED;
	while (segment_latched(segment, SEGMENT_APPENDING) &&
	       segment->open_state != OPEN_PART_FAILED)
		segment_wait(segment);
	if (segment->open_part && segment->open_state != OPEN_PART_FAILED) {
		segment_take(segment, SEGMENT_APPENDING);
		r = segment_end_part(segment, err);
		segment_release(segment, SEGMENT_APPENDING);
	}
	bool failed = segment->open_state == OPEN_PART_FAILED;
	segment_unlock(segment);
	if (failed && r == 0)
		r = reterr_set(err, -EIO, "the disk failed; unacknowledged writes are lost");
	if (r == 0)
		r = segment_seal_ended(segment, true, err);
	if (r < 0 || was_damaged)
		return r;
	/* The sealer may already have found and reported corruption. */
	segment_lock(segment);
	if (segment->state == SEGMENT_DAMAGED)
		r = reterr_set(err, -EBADMSG, "a segment is damaged, and cannot be sealed");
	segment_unlock(segment);
	return r;
}

int engine_seal(struct engine *e, struct engine_segment *segment, struct reterr *err)
{
	/* A read-only open has not finished recovery. An engine that fails later still seals. */
	if (!e->opened.writable)
		return engine_check_writable(e, err);
	if (segment)
		return seal_segment(segment, err);

	struct engine_segment **list;
	size_t count = segment_open_list(e, &list);
	if (!list)
		return -ENOMEM;
	int result = 0;
	for (size_t i = 0; i < count; i++) {
		int r = seal_segment(list[i], result == 0 ? err : nullptr);
		if (r < 0 && result == 0)
			result = r;
	}
	free(list);
	return result;
}
