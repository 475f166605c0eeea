/* The removal of a segment: its record in the catalogue, then its parts, then its files. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core.h"

struct removing {
	struct disk *disk;
	char dir[DISK_PATH_MAX];
};

static int remove_name(void *arg, const char *name, bool is_dir)
{
	const struct removing *removing = arg;
	char path[DISK_PATH_MAX];

	if (is_dir ||
	    snprintf(path, sizeof(path), "%.80s/%.80s", removing->dir, name) >= DISK_PATH_MAX)
		return 0;
	return disk_unlink(removing->disk, path);
}

static int remove_dir(struct disk *disk, enum part_file file, const struct uuid *uuid)
{
	struct removing removing = {.disk = disk};

	part_dir(file, uuid, removing.dir);
	int r = disk_list(disk, removing.dir, remove_name, &removing);
	if (r == 0)
		r = disk->ops->rmdir(disk, removing.dir);
	return r == -ENOENT ? 0 : r;
}

int segment_remove_dir(struct engine_segment *segment, enum part_file file)
{
	struct disk *disk = segment_engine(segment)->disk;

	int r = remove_dir(disk, file, &segment->uuid);
	return r < 0 ? r : disk_sync_dir(disk, file == PART_DATA ? "segments" : "sealed");
}

int segment_remove_files(struct engine_segment *segment)
{
	struct disk *disk = segment_engine(segment)->disk;

	int r = remove_dir(disk, PART_DATA, &segment->uuid);
	if (r == 0)
		r = remove_dir(disk, PART_TABLE, &segment->uuid);
	if (r == 0)
		r = disk_sync_dir(disk, "segments");
	if (r == 0)
		r = disk_sync_dir(disk, "sealed");
	if (r == 0)
		r = damage_drop(segment);
	if (r == 0)
		r = segment_record(segment, CATALOGUE_FORGOTTEN, nullptr);
	return r;
}

/* Segment locked: it was removed, and its files or its record are not gone. APPENDING removes them. */
static bool has_leftovers(const struct engine_segment *segment)
{
	segment_assert_locked(segment);
	return segment_is_removed(segment) && segment->registered;
}

int segment_clear_predecessors(struct engine_segment *segment, struct reterr *err)
{
	struct engine_segment *old;
	char text[UUID_TEXT_LENGTH + 1];
	int r = 0;

	if (segment_uuid_is_reused(segment))
		points_free_uuid(segment_engine(segment), &segment->uuid);
	while (r == 0 && (old = segment_find_and_lock(segment_engine(segment), &segment->uuid,
						      has_leftovers))) {
		segment_take(old, SEGMENT_APPENDING);
		bool left = has_leftovers(old);
		segment_unlock(old);
		if (left)
			r = segment_remove_files(old);
		segment_lock(old);
		segment_release(old, SEGMENT_APPENDING);
		segment_unlock(old);
	}
	if (r < 0)
		return reterr_set(
			err, r,
			"segment %s: the files of a removed segment of that name cannot be deleted: %s",
			uuid_format(&segment->uuid, text), strerror(-r));
	if (segment_uuid_is_reused(segment) ||
	    (!engine_class_is_tree(segment->class) &&
	     atomic_load(&segment_engine(segment)->table.forgot_uuids)))
		roots_await_publisher(segment_engine(segment));
	return 0;
}

constexpr int REMOVAL_LATCHES = SEGMENT_APPENDING | SEGMENT_COMMITTING | SEGMENT_SEALING;

/* Latches the segment against appends, commits and seals. -EBUSY it has writers; -ENOENT removed. */
static int take_for_removal(struct engine_segment *segment, uint64_t length_max)
{
	int r = 0;

	segment_lock(segment);
	segment_await(segment, REMOVAL_LATCHES);
	if (segment_is_removed(segment))
		r = -ENOENT;
	else if (segment->writers && segment_engine(segment)->options.member !=
					     ENGINE_FOLLOWER) /* the leader decides */
		r = -EBUSY;
	if (r == 0 && segment->length > length_max)
		r = -EBUSY;
	if (r == 0)
		segment_take(segment, REMOVAL_LATCHES);
	segment_unlock(segment);
	return r;
}

/* Owns REMOVAL_LATCHES: drops the parts; current readers keep their references. */
static void forget_parts(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	segment_forward(segment);
	segment_lock(segment);
	while (segment->open_part && open_part_ahead_busy(segment->open_part))
		segment_wait(segment);
	struct part **parts = segment->parts;
	size_t count = segment->part_count;
	segment_set_open_part(segment, nullptr);
	segment->parts = nullptr;
	segment->part_count = segment->part_capacity = 0;
	segment_enter(segment, SEGMENT_REMOVED);
	segment_unlock(segment);

	segment_unlist_open(segment);
	page_cache_drop(e->cache, engine_segment_number(segment));
	for (size_t i = 0; i < count; i++) {
		points_await_close(e, parts[i]);
		part_files_removed(e, parts[i]);
		part_unref(parts[i]);
	}
	free(parts);
	segment_discard(segment);
}

/*
 * Owns REMOVAL_LATCHES: the outcome is unknown until the next open, so the segment must not
 * acknowledge further writes.
 */
static void removal_failed(struct engine_segment *segment, const struct reterr *cause)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr reason;

	segment_lock(segment);
	segment_fail(segment);
	segment_unlock(segment);
	(void)reterr_set(&reason, -EIO,
			 "segment %s: the outcome of its removal is unknown: %s; mount the "
			 "store again to find out",
			 uuid_format(&segment->uuid, text), cause->text);
	engine_turn_read_only(segment_engine(segment), &reason);
}

/*
 * Owns REMOVAL_LATCHES: the record failed with -ENOSPC, but a crash may resurrect it until the
 * flusher has written another. The open part is poisoned, so that any further commit needs a new
 * part and thus a new record.
 */
static void removal_refused(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	segment_lock(segment);
	if (segment->open_part)
		segment_poison(segment, -ENOSPC);
	segment_unlock(segment);
	atomic_store(&e->space.removal_refused, true);
	background_dirty(e);
}

static int record_removal(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);

	int r = segment_record(segment, CATALOGUE_REMOVED, err);
	/* Removal must work on a full disk, since it frees space. */
	if (r == -ENOSPC && reserve_release(e))
		r = segment_record(segment, CATALOGUE_REMOVED, err);
	if (r == -ENOSPC)
		removal_refused(segment);
	if (r == -EIO)
		removal_failed(segment, err);
	return r;
}

int engine_segment_remove(struct engine *e, struct engine_segment *segment)
{
	int r = engine_check_writable(e, nullptr);
	return r < 0 ? r : segment_remove(segment);
}

int segment_remove(struct engine_segment *segment)
{
	return segment_remove_up_to(segment, UINT64_MAX);
}

int segment_remove_up_to(struct engine_segment *segment, uint64_t length_max)
{
	struct engine *e = segment_engine(segment);
	struct reterr cause = {};
	int r = engine_check_running(e, nullptr);
	if (r == 0)
		r = segment_load_parts(segment, nullptr);
	if (r == 0)
		r = take_for_removal(segment, length_max);
	if (r < 0)
		return r;
	if (segment->registered) /* the latches are ours */
		r = record_removal(segment, &cause);
	if (r == 0 && !points_retire(segment)) {
		forget_parts(segment);
		/*
		 * The removal is committed. The next open, or a reuse of the UUID, retries the
		 * cleanup.
		 */
		if (segment->registered)
			(void)segment_remove_files(segment);
	}
	segment_lock(segment);
	segment_release(segment, REMOVAL_LATCHES);
	segment_unlock(segment);
	if (r < 0)
		return r;
	damage_set_intact(segment, 0,
			  UINT64_MAX); /* even if a point pins it, nothing needs repair */
	reserve_restore(e);
	engine_changed(e);
	return 0;
}

void segment_purge(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);
	const bool writable = engine_check_running(e, nullptr) == 0;

	segment_lock(segment);
	segment_take(segment, REMOVAL_LATCHES);
	segment_unlock(segment);
	forget_parts(segment);
	if (writable) /* otherwise, or after a failure, the next open deletes the files */
		(void)segment_remove_files(segment);
	segment_lock(segment);
	segment_release(segment, REMOVAL_LATCHES);
	segment_unlock(segment);
	if (writable)
		reserve_restore(e);
	engine_changed(e);
}
