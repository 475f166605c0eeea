/*
 * Roots as witnesses of bytes that must be there.
 *
 * The last root record is the record of a torn publication if its barrier is not met and nothing tells that it was
 * acknowledged. All else that the records name was durable once.
 * What is missing of them may still be elsewhere: if all of it is, and fits to what is here, recovery goes
 * on, and it is brought back as soon as the engine can append (witness_restore). What cannot be had is
 * damage; while nobody can be asked, the store is read-only and waits. In both cases nothing was written, and what is left
 * of the segment is damaged for this opening: it must not look whole, nor an older content be taken for the newest.
 *
 * The catalogue is a witness, too: of the first byte of an open part, all of which is gone (recover.c).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/le.h"
#include "base/mutation.h"
#include "engine/core.h"

enum { WHAT_SIZE = 160 };

struct judge {
	struct engine *e;
	/* A question to the place failed: the others would, too, each after a minute. */
	bool away;
	struct reterr why;
};

/* Whether anybody may be asked for what is missing. */
static bool can_ask(const struct judge *judge)
{
	const struct engine *e = judge->e;
	return e->options.witnesses && e->options.reader && !judge->away &&
	       !atomic_load(&e->read_only);
}

/*
 * Whether bytes of a segment below NEEDED, which RECORD relies on, are missing; RET is how many
 * there are. A segment is in the catalogue before a record can name it: one that is not, or was
 * born later, was removed since, on purpose, and witnesses nothing.
 */
static bool is_short(struct engine *e, const struct root_record *record, const struct uuid *uuid,
		     uint64_t needed, uint64_t *ret)
{
	struct engine_segment *segment = engine_segment_find(e, uuid);

	*ret = segment ? segment->durable : 0;
	return segment && segment->born_root < record->root.seq && *ret < needed;
}

/*
 * Bytes that damage has taken may have been there: they make no publication a torn one. Before any root
 * is asked, those are needed which the catalogue misses.
 */
static bool is_damaged(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find(e, uuid);
	return segment && (segment->state == SEGMENT_DAMAGED || segment->needed);
}

static bool barrier_met(struct engine *e, const struct root_record *record)
{
	uint64_t length;

	for (unsigned i = 0; i < record->barrier_count; i++)
		if (!is_damaged(e, &record->barrier[i].segment) &&
		    is_short(e, record, &record->barrier[i].segment, record->barrier[i].length,
			     &length))
			return false;
	return true;
}

static bool in_barrier(const struct root_record *record, const struct uuid *uuid)
{
	for (unsigned i = 0; i < record->barrier_count; i++)
		if (uuid_equal(&record->barrier[i].segment, uuid))
			return true;
	return false;
}

/* The header of the frame at POINTER, from this disk or, where that lost it, from elsewhere. */
static bool read_header(struct judge *judge, struct engine_segment *segment, uint64_t offset,
			uint8_t header[static ENGINE_FRAME_HEADER_SIZE])
{
	const uint64_t end = offset + ENGINE_FRAME_HEADER_SIZE;
	struct engine *e = judge->e;
	size_t got = 0;

	if (segment->durable < end) {
		if (!can_ask(judge))
			return false;
		int r = remote_read(e->options.reader, &segment->uuid, header,
				    ENGINE_FRAME_HEADER_SIZE, offset, &judge->why);
		judge->away = r < 0 && r != -EBADMSG;
		return r == 0;
	}
	/* What is elsewhere is not asked for: the network may not be up. */
	if (segment_is_remote_at(segment, offset) || segment_is_remote_at(segment, end - 1))
		return false;
	return engine_read(e, segment, header, ENGINE_FRAME_HEADER_SIZE, offset, 0, &got, NULL) ==
		       0 &&
	       got == ENGINE_FRAME_HEADER_SIZE;
}

/* The bytes that the root's frame needs: it was whole when the root was published. */
static uint64_t frame_end(struct judge *judge, const struct root_record *record)
{
	const struct engine_pointer *pointer = &record->root.pointer;
	struct engine_segment *segment = engine_segment_find(judge->e, &pointer->segment);
	uint64_t end = pointer->offset + ENGINE_FRAME_HEADER_SIZE;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	if (!segment || segment->born_root >= record->root.seq ||
	    !read_header(judge, segment, pointer->offset, header))
		return end;
	uint64_t size = load_le64(header);
	return size <= ENGINE_FRAME_PAYLOAD_MAX ? end + size : end;
}

/* RECORD needs the bytes of a segment below NEEDED. */
static void note(struct engine *e, const struct root_record *record, const struct uuid *uuid,
		 uint64_t needed)
{
	uint64_t length;

	if (!is_short(e, record, uuid, needed, &length) || mutated(MUTATE_WITNESS_IGNORED))
		return;
	struct engine_segment *segment = engine_segment_find(e, uuid);
	if (needed <= segment->needed)
		return;
	segment->needed = needed;
	segment->needed_by = record->root.seq;
}

static void witness(struct judge *judge, const struct root_record *record)
{
	note(judge->e, record, &record->root.pointer.segment, frame_end(judge, record));
	for (unsigned i = 0; i < record->barrier_count; i++)
		note(judge->e, record, &record->barrier[i].segment, record->barrier[i].length);
}

/* ---- What is missing ------------------------------------------------------------------------ */

/* 0: all of it can be had; else why not, and RET says more. */
static int look_elsewhere(struct judge *judge, struct engine_segment *segment, struct reterr *ret)
{
	if (segment->state == SEGMENT_DAMAGED)
		return -EBADMSG;
	if (can_ask(judge)) {
		judge->why = (struct reterr){0};
		int r = restore_tail_probe(segment, segment->needed, &judge->why);
		judge->away = r < 0 && r != -EBADMSG;
		*ret = judge->why;
		return r;
	}
	if (!judge->away)
		return -EBADMSG;
	*ret = judge->why;
	return judge->why.code;
}

static void judge_segment(struct judge *judge, struct engine_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1], what[WHAT_SIZE];
	struct reterr reason, why = {0};

	/* Repair has whatever comes, and is told of the rest then. */
	if (judge->e->options.repair && segment->state != SEGMENT_DAMAGED)
		return;
	int r = look_elsewhere(judge, segment, &why);
	if (r == 0)
		return;
	bool damaged = r == -EBADMSG;
	(void)uuid_format(&segment->uuid, text);
	if (segment->needed_by)
		(void)snprintf(what, sizeof(what),
			       "bytes %" PRIu64 " to %" PRIu64 " are missing, but root %" PRIu64
			       " was published after them",
			       segment->durable, segment->needed, segment->needed_by);
	else
		(void)snprintf(what, sizeof(what), PART_LOST_TEXT, segment->durable);
	(void)reterr_set(&reason, damaged ? -EBADMSG : r, "segment %s: %s%s%.220s%s", text, what,
			 why.text[0] ? "; in the cloud: " : "", why.text,
			 damaged ? "" : "; mount it again when that is mended");
	segment->needed = 0;
	segment_lock(segment);
	segment_enter(segment, SEGMENT_DAMAGED);
	segment_unlock(segment);
	if (damaged)
		engine_note_damage(judge->e, &reason);
	else
		engine_turn_read_only(judge->e, &reason);
}

static void judge_missing(struct judge *judge)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; (segment = engine_segment_next(judge->e, number));
	     number = segment->number)
		if (segment->needed)
			judge_segment(judge, segment);
}

int witness_judge(struct engine *e)
{
	struct judge judge = {.e = e};
	struct root_record record;

	int r = root_log_last(e->root_log, &record);
	if (r == -ENOENT)
		judge_missing(&judge);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	int torn = !barrier_met(e, &record) && !root_log_last_is_acknowledged(e->root_log) &&
		   !mutated(MUTATE_BARRIER_NOT_JUDGED);
	/*
	 * A pointer into bytes that were durable before the record went out is not part of the
	 * publication.
	 */
	if (!torn || !in_barrier(&record, &record.root.pointer.segment)) {
		struct root_record bare = record;
		if (torn)
			bare.barrier_count = 0;
		witness(&judge, &bare);
	}
	/* After a clean stop there was no tail to tear. */
	for (uint64_t i = 1; e->recovered && i < ROOT_WITNESSES_MAX && record.root.seq > i; i++) {
		struct root_record earlier;
		r = root_log_get(e->root_log, record.root.seq - i, &earlier);
		if (r == 0 && earlier.epoch != record.epoch)
			break;
		if (r == -ENOENT || r == -EBADMSG)
			continue; /* given up, or damage that the log's open has told of */
		if (r == -EIO && atomic_load(&e->read_only))
			continue; /* the same: nothing will be written on its word */
		if (r < 0)
			return r;
		witness(&judge, &earlier);
	}
	judge_missing(&judge);
	return torn;
}

void witness_restore(struct engine *e)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; (segment = engine_segment_next(e, number));
	     number = segment->number) {
		uint64_t needed = segment->needed;
		segment->needed = 0;
		/* A failure is told there; a read-only engine learns what is short. */
		if (needed)
			(void)!engine_restore_tail(e, &segment->uuid, needed, NULL);
	}
}
