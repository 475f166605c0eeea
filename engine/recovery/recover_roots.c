/*
 * Uses recent roots as proof that certain bytes were durable before a crash.
 *
 * The last root is a torn publication if its barrier is not met and nothing shows that it was
 * acknowledged. All other bytes that roots name were durable. If some are missing and the remote
 * has them all, recovery continues and recover_roots_restore fetches them. If the remote lacks them, the
 * store is corrupt; if it is unreachable, the store is read-only. In both cases nothing is written,
 * and the segment is DAMAGED for this open, so that stale contents cannot pass as current.
 *
 * The catalogue likewise proves the first byte of an open part that has vanished (recover.c).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/le.h"
#include "engine/core.h"

constexpr int WHAT_SIZE = 160;

struct audit {
	struct engine *e;
	/* A remote request failed; skip the others, which would each take a minute to time out. */
	bool unreachable;
	struct reterr why;
};

/* Whether a remote is available for missing bytes. */
static bool has_remote(const struct audit *audit)
{
	const struct engine *e = audit->e;
	return e->options.witnesses && e->options.reader && !audit->unreachable &&
	       !engine_is_read_only(e);
}

/*
 * Whether the segment is shorter than RECORD needs; RET is its length. Segments are catalogued
 * before a root names them, so an unknown or younger one was deliberately removed and does not
 * count.
 */
static bool is_short(struct engine *e, const struct root_record *record, const struct uuid *uuid,
		     uint64_t needed, uint64_t *ret)
{
	struct engine_segment *segment = engine_segment_find_stored(e, uuid);

	*ret = segment ? segment->durable : 0;
	return segment && segment->born_root < record->root.seq && *ret < needed;
}

/*
 * Bytes lost to corruption may have been durable, so they do not make a publication torn. At this
 * point `needed` reflects only the catalogue.
 */
static bool is_damaged(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find_stored(e, uuid);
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

/* Reads the frame header at POINTER locally or, if it was lost, remotely. */
static bool read_header(struct audit *audit, struct engine_segment *segment, uint64_t offset,
			uint8_t header[static ENGINE_FRAME_HEADER_SIZE])
{
	const uint64_t end = offset + ENGINE_FRAME_HEADER_SIZE;
	struct engine *e = audit->e;
	size_t got = 0;

	if (segment->durable < end) {
		if (!has_remote(audit))
			return false;
		int r = remote_read(e->options.reader, segment, header, ENGINE_FRAME_HEADER_SIZE,
				    offset, &audit->why);
		audit->unreachable = r < 0 && r != -EBADMSG;
		return r == 0;
	}
	/* Do not fetch evicted bytes: the network may be down. */
	if (!engine_is_here(segment, offset, end))
		return false;
	return engine_read(e, segment, header, ENGINE_FRAME_HEADER_SIZE, offset, 0, &got,
			   nullptr) == 0 &&
	       got == ENGINE_FRAME_HEADER_SIZE;
}

/* The bytes that the root's frame needs: it was whole when the root was published. */
static uint64_t frame_end(struct audit *audit, const struct root_record *record)
{
	const struct engine_pointer *pointer = &record->root.pointer;
	struct engine_segment *segment = engine_segment_find_stored(audit->e, &pointer->segment);
	uint64_t end = pointer->offset + ENGINE_FRAME_HEADER_SIZE;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	if (!segment || segment->born_root >= record->root.seq ||
	    !read_header(audit, segment, pointer->offset, header))
		return end;
	uint64_t size = load_le64(header);
	return size <= ENGINE_FRAME_PAYLOAD_MAX ? end + size : end;
}

/* RECORD needs the bytes of a segment below NEEDED. */
static void note(struct engine *e, const struct root_record *record, const struct uuid *uuid,
		 uint64_t needed)
{
	uint64_t length;

	if (!is_short(e, record, uuid, needed, &length))
		return;
	struct engine_segment *segment = engine_segment_find_stored(e, uuid);
	if (needed <= segment->needed)
		return;
	segment->needed = needed;
	segment->needed_by = record->root.seq;
}

static void note_needed_bytes(struct audit *audit, const struct root_record *record)
{
	/* The original of a compacted segment may be an earlier, shorter copy. */
	if (!engine_has_remnants(audit->e, &record->root.pointer.segment))
		note(audit->e, record, &record->root.pointer.segment, frame_end(audit, record));
	for (unsigned i = 0; i < record->barrier_count; i++)
		note(audit->e, record, &record->barrier[i].segment, record->barrier[i].length);
}

/* ---- What is missing ------------------------------------------------------------------------ */

/* 0 if the remote has all missing bytes; otherwise an error, detailed in RET. */
static int probe_remote(struct audit *audit, struct engine_segment *segment, struct reterr *ret)
{
	if (segment->state == SEGMENT_DAMAGED)
		return -EBADMSG;
	if (has_remote(audit)) {
		audit->why = (struct reterr){};
		int r = restore_tail_probe(segment, segment->needed, &audit->why);
		audit->unreachable = r < 0 && r != -EBADMSG;
		*ret = audit->why;
		return r;
	}
	if (!audit->unreachable)
		return -EBADMSG;
	*ret = audit->why;
	return audit->why.code;
}

static void audit_segment(struct audit *audit, struct engine_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1], what[WHAT_SIZE];
	struct reterr reason, why = {};

	/* A repair takes what it can get, and reports the rest later. */
	if (audit->e->options.repair && segment->state != SEGMENT_DAMAGED)
		return;
	int r = probe_remote(audit, segment, &why);
	if (r == 0)
		return;
	bool damaged = r == -EBADMSG;
	(void)uuid_format(&segment->uuid, text);
	if (segment->needed_by)
		(void)snprintf(what, sizeof(what),
			       "bytes %" PRIu64 " to %" PRIu64 " are missing, but root %" PRIu64
			       " was published after them",
			       segment->durable, segment->needed, segment->needed_by);
	else if (segment->durable > segment->sealed)
		(void)snprintf(what, sizeof(what),
			       "bytes %" PRIu64 " to %" PRIu64
			       " were durable, but are corrupt; run `protofs fsck --repair`",
			       segment->durable, segment->needed);
	else
		(void)snprintf(what, sizeof(what), PART_LOST_TEXT, segment->durable);
	(void)reterr_set(&reason, damaged ? -EBADMSG : r, "segment %s: %s%s%s%s", text, what,
			 why.text[0] ? "; in the bucket: " : "", why.text,
			 damaged ? "" : "; mount it again once that is resolved");
	segment->needed = 0;
	segment_lock(segment);
	segment_enter(segment, SEGMENT_DAMAGED);
	segment_unlock(segment);
	if (damaged)
		engine_note_damage(audit->e, &reason);
	else
		engine_turn_read_only(audit->e, &reason);
}

static void audit_missing(struct audit *audit)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; (segment = engine_segment_next(audit->e, number));
	     number = engine_segment_number(segment))
		if (segment->needed)
			audit_segment(audit, segment);
}

int recover_roots_check(struct engine *e)
{
	struct audit audit = {.e = e};
	struct root_record record;

	int r = root_log_last(e->root_log, &record);
	if (r == -ENOENT)
		audit_missing(&audit);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	int torn = !barrier_met(e, &record) && !root_log_last_is_acknowledged(e->root_log);
	/* A pointer into bytes that were already durable is evidence even in a torn record. */
	if (!torn || !in_barrier(&record, &record.root.pointer.segment)) {
		struct root_record bare = record;
		if (torn)
			bare.barrier_count = 0;
		note_needed_bytes(&audit, &bare);
	}
	/* After a clean stop there was no tail to tear. */
	for (uint64_t i = 1; e->opened.recovered && i < ROOTS_CHECKED_MAX && record.root.seq > i;
	     i++) {
		struct root_record earlier;
		r = root_log_get(e->root_log, record.root.seq - i, &earlier);
		if (r == 0 && earlier.epoch != record.epoch)
			break;
		if (r == -ENOENT || r == -EBADMSG)
			continue; /* pruned, or corruption already reported at open */
		if (r == -EIO && engine_is_read_only(e))
			continue; /* likewise; nothing will be written */
		if (r < 0)
			return r;
		note_needed_bytes(&audit, &earlier);
	}
	audit_missing(&audit);
	return torn;
}

void recover_roots_restore(struct engine *e)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; (segment = engine_segment_next(e, number));
	     number = engine_segment_number(segment)) {
		uint64_t needed = segment->needed;
		segment->needed = 0;
		/* This reports its own failures, and marks short segments if read-only. */
		if (needed)
			(void)engine_restore_tail(e, &segment->uuid, needed, nullptr);
	}
}
