/*
 * Crash recovery.
 *
 *  1. For each segment that the catalogue lists as open, the parts without a valid table are
 *     scanned in order (part/scan.c). Nothing is written yet.
 *  2. The roots are checked (recover_roots.c): the last may be a torn publication, and the others prove
 *     that certain bytes were durable.
 *  3. Corruption, or missing durable bytes, leaves the store unchanged and read-only. File data
 *     after a corrupt commit stays readable.
 *  4. Otherwise a torn root is dropped and the scanned parts are sealed. Later bytes go to new
 *     parts under a new epoch, and later roots to a new file.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/part/list.h"
#include "engine/part/scan.h"

/* ---- One segment ---------------------------------------------------------------------------- */

/* Adds a part to the segment. Recovery is single-threaded, but locking is cheap. */
static int adopt(struct engine_segment *segment, uint64_t start, uint64_t end,
		 struct open_part *open_part, bool remote)
{
	struct part *part;
	int r = part_new(start, end, open_part, &part);
	if (r < 0) {
		open_part_free(open_part);
		return r;
	}
	part->location = remote ? ENGINE_EVICTED : ENGINE_LOCAL;
	atomic_store(&part->used_ns, segment->modified_ns);
	segment_lock(segment);
	r = segment_push_part(segment, part);
	if (r == 0)
		segment->length = segment->durable = end;
	if (r == 0 && remote) {
		segment->remote += end - start;
		segment->flags |= CATALOGUE_REMOTE;
	}
	if (r == 0 && !open_part)
		segment->sealed = end;
	segment_unlock(segment);
	if (r < 0)
		part_unref(part);
	return r;
}

/*
 * Never fetches, since the network may be down. The frame state of an evicted part loads lazily,
 * and one that an open part can follow keeps its tail locally (evict.c).
 */
static int adopt_sealed(struct engine_segment *segment, const struct sealed *sealed, bool remote)
{
	const struct sealed_header *header = &sealed->header;
	uint64_t end = header->start + header->length;

	uint64_t last = frame_scan_end(&segment->frames);
	int r = adopt(segment, header->start, end, nullptr, remote);
	segment->loaded = remote && header->frames_next < end ? LOADED_PARTS : LOADED_FRAMES;
	segment->frames_end = header->frames_next;
	if (r < 0 || segment->loaded != LOADED_FRAMES)
		return r;
	r = segment_frames_behind(segment, sealed, last, &segment->frames, nullptr);
	if (header->frames_next > end)
		return r; /* no page was read for it */
	/*
	 * As in a sealed segment, an unreadable page fails only the operations that need it: the
	 * next append, or the recovery of a following part.
	 */
	if (r != -EBADMSG && r != -EIO)
		return r;
	segment->loaded = LOADED_PARTS;
	return 0;
}

static int damage_at(struct engine_segment *segment, uint64_t at, const char *why)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr damage;

	segment_enter(segment, SEGMENT_DAMAGED);
	(void)reterr_set(&damage, -EBADMSG,
			 "segment %s: damage at byte %" PRIu64
			 ": %s; `protofs fsck --repair` makes the store writable again",
			 uuid_format(&segment->uuid, text), at, why);
	engine_note_damage(segment_engine(segment), &damage);
	return 0;
}

static void note_gaps(struct engine_segment *segment, const struct segment_ranges *gaps)
{
	for (size_t i = 0; i < gaps->count; i++)
		damage_set_corrupt(segment, gaps->items[i].from, gaps->items[i].to);
	if (gaps->count > 0)
		(void)damage_at(
			segment, gaps->items[0].from,
			"acknowledged bytes are unreadable, or do not match their checksum");
}

/* Returns 1 if another part may follow, or 0 if corruption ends the segment. */
static int recover_part(struct engine_segment *segment, const struct part_found *found,
			uint64_t limit)
{
	struct engine *e = segment_engine(segment);
	uint64_t start = found->start;
	struct sealed *sealed;
	struct reterr err = {};
	uint8_t *head;
	struct open_part *open_part;

	int r = sealed_open(e->disk, &segment->uuid, start, false, &err, &sealed);
	if (r == 0) {
		r = adopt_sealed(segment, sealed, part_is_remote(found));
		sealed_close(sealed);
		return r < 0 ? r : 1;
	}
	if (r == -EBADMSG || r == -EIO)
		return damage_at(segment, start, err.text);
	if (r != -ENOENT)
		return r;

	struct part_scan scan = {
		.geometry = e->geometry, .segment = segment->uuid, .start = start, .limit = limit};
	r = segment_load_frames(segment, &err);
	if (r == 0)
		r = segment_read_head(segment, start, &head, &err);
	if (r == -EBADMSG || r == -EIO)
		return damage_at(segment, start, err.text);
	if (r < 0)
		return r;
	/* File data is read by offset, so corruption stays local. A member has its peers for that. */
	const bool pass_gaps = segment->class == ENGINE_CLASS_TREE_DATA &&
			       e->options.member == ENGINE_ALONE;
	r = open_part_recover(e->disk, e->pool, &scan, head, pass_gaps, &segment->frames,
			      &open_part);
	free(head);
	if (r == -EIO)
		return damage_at(segment, start, "the part cannot be read");
	if (r < 0)
		return r;
	note_gaps(segment, &open_part->gaps);
	if (scan.length == 0)
		open_part_free(open_part); /* never held a byte that was acknowledged */
	else
		r = adopt(segment, start, start + scan.length, open_part, false);
	if (r < 0)
		return r;
	if (scan.damaged)
		return damage_at(segment, start + scan.length,
				 scan.unreadable
					 ? "the disk cannot read what follows"
					 : "acknowledged bytes do not match their checksum");
	return 1;
}

/* Returns 1 if all parts were recovered, or 0 after corruption. */
static int recover_parts(struct engine_segment *segment, const struct part_list *list)
{
	int r = 1;

	for (size_t i = 0; i < list->count && r == 1; i++) {
		uint64_t limit = i + 1 < list->count ? list->items[i + 1].start : UINT64_MAX;
		if (list->items[i].start != segment->length)
			return damage_at(segment, segment->length, "bytes are missing");
		if (part_is_lost(segment_engine(segment)->disk, &segment->uuid, &list->items[i])) {
			segment_enter(segment, SEGMENT_DAMAGED);
			segment_note_lost(segment, segment->length);
			return 0;
		}
		r = recover_part(segment, &list->items[i], limit);
	}
	return r;
}

static int recover_segment(struct engine_segment *segment)
{
	struct part_list list;
	uint64_t recorded = segment->length; /* the length when the last part was started */
	const uint64_t durable = segment->needed;

	segment->length = segment->durable = segment->sealed = segment->needed = 0;
	segment->loaded = LOADED_FRAMES;
	frame_scan_init(&segment->frames, 0, 0, nullptr);
	int r = part_list_load(segment_engine(segment)->disk, &segment->uuid, &list);
	if (r < 0)
		return r;
	r = recover_parts(segment, &list);
	part_list_done(&list);
	if (r <= 0 || segment->state == SEGMENT_DAMAGED)
		return r < 0 ? r : 0;
	if (segment->length < recorded)
		return damage_at(segment, segment->length, "bytes are missing");
	/*
	 * The part held bytes, so a crash cannot explain their absence. The remote may have them.
	 */
	if (segment->flags & CATALOGUE_BEGUN && segment->length == recorded)
		segment->needed = recorded + 1;
	if (segment->length < durable)
		segment->needed = durable;
	segment_enter(segment, SEGMENT_OPEN);
	segment_list_open(segment);
	return 0;
}

/* ---- The whole store ------------------------------------------------------------------------- */

static int recover_open_segments(struct engine *e)
{
	for (struct engine_segment *segment = engine_segment_next(e, 0); segment;
	     segment = engine_segment_next(e, engine_segment_number(segment))) {
		if (segment->state != SEGMENT_FOUND)
			continue;
		e->opened.recovered = true;
		int r = recover_segment(segment);
		if (r < 0)
			return r;
	}
	return 0;
}

/*
 * Removes a part that never held an acknowledged byte. It would pin its preallocated space, and
 * break the concatenation of parts.
 */
static int unlink_empty_part(const struct engine_segment *segment, struct reterr *err)
{
	char path[DISK_PATH_MAX];

	part_path(PART_DATA, &segment->uuid, segment->length, path);
	int r = disk_unlink(segment_engine(segment)->disk, path);
	return r == 0 || r == -ENOENT ? 0 : reterr_set(err, r, "%s: %s", path, strerror(-r));
}

/*
 * Finishes interrupted seals. A renamed table may be visible without a durable name, on which the
 * next catalogue record would rely, and its part may not be truncated yet.
 */
static int seal_recovered(struct engine_segment *segment, struct reterr *err)
{
	char path[DISK_PATH_MAX];

	int r = unlink_empty_part(segment, err);
	if (r < 0)
		return r;
	/* Make the unlink of a failed replacement part durable: it overlaps another part. */
	part_dir(PART_DATA, &segment->uuid, path);
	r = disk_sync_dir(segment_engine(segment)->disk, path);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", path, strerror(-r));
	if (segment->sealed) {
		part_dir(PART_TABLE, &segment->uuid, path);
		r = disk_sync_dir(segment_engine(segment)->disk, path);
		if (r < 0)
			return reterr_set(err, r, "%s: %s", path, strerror(-r));
	}
	for (size_t i = 0; i < segment->part_count; i++) {
		const struct part *part = segment->parts[i];
		if (part->open_part)
			continue;
		r = seal_cut(segment_engine(segment)->disk, &segment->uuid, part->start,
			     part->end - part->start, err);
		if (r < 0)
			return r;
	}
	return segment_seal_ended(segment, true, err);
}

/*
 * Seals recovered segments and removes interrupted imports, whose source still exists. Returns 1 if
 * a full disk left work undone.
 */
static int finish_segments(struct engine *e, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	bool full = false;

	for (struct engine_segment *segment = slot_next(e, SLOTS_USED, 0); segment;
	     segment = slot_next(e, SLOTS_USED, engine_segment_number(segment))) {
		int r = 0;
		/* On failure, the next open or a segment with the same UUID retries. */
		if (segment->state == SEGMENT_REMOVED)
			(void)segment_remove_files(segment);
		if (segment->state != SEGMENT_OPEN)
			continue;
		/* An import has epoch 1 unless a repair reopened it. Empty segments go, too. */
		bool half = segment->class == ENGINE_CLASS_RESTORED && segment->epoch <= 1;
		/* An interrupted import must never be sealed as if it were complete. */
		if (half)
			segment_take(segment, SEGMENT_IMPORTING);
		if (half || (segment->length == 0 && !e->options.witnesses)) {
			r = segment_remove(segment);
		} else if (segment->length == 0) {
			segment_set_emptied(segment);
			r = unlink_empty_part(segment, err);
		} else {
			r = seal_recovered(segment, err);
		}
		if (r < 0 && (half || segment->length == 0))
			(void)reterr_set(err, r, "cannot remove the empty segment %s: %s",
					 uuid_format(&segment->uuid, text), strerror(-r));
		/* On a full disk, the sealer finishes the part later. */
		if (r < 0 && r != -ENOSPC)
			return r;
		full |= r < 0;
	}
	return full;
}

/*
 * Starts a new root log file, because a killed process's write may still land in the old one. The
 * new file implies that the last root was acknowledged, so its dependencies must be durable
 * (FINISHED). Otherwise, or on a full disk, the next publication starts the file.
 */
static void leave_root_file(struct engine *e, bool finished)
{
	root_log_distrust_file(e->root_log);
	int r = finished ? root_log_leave_failed(e->root_log) : 0;
	if (r == -ENOSPC && reserve_release(e)) {
		(void)root_log_leave_failed(e->root_log);
		reserve_restore(e);
	}
}

int engine_recover(struct engine *e, struct reterr *err)
{
	struct reterr cause = {};
	int r = recover_open_segments(e);
	int torn_root = r < 0 ? r : recover_roots_check(e);
	if (torn_root < 0)
		return reterr_set(err, torn_root, "recovery failed: %s", strerror(-torn_root));
	if (torn_root) {
		e->opened.recovered = true;
		/* Dropping a root needs a little free space. */
		bool released = reserve_release(e);
		r = root_log_cut_last(e->root_log, &cause);
		if (released)
			reserve_restore(e);
		if (r == -EBADMSG)
			engine_note_damage(e, &cause);
		else if (r == -ENOSPC)
			engine_turn_read_only(e, &cause);
		else if (r < 0)
			return reterr_set(err, r, "%s", cause.text);
	}
	if (engine_is_read_only(e))
		return 0;
	r = finish_segments(e, err);
	if (r < 0)
		return r == -EBADMSG ? 0 : r; /* damage: read-only by now */
	if (e->opened.recovered)
		leave_root_file(e, r == 0);
	return 0;
}
