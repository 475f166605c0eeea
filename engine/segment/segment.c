/* The catalogue record of a segment, its public properties, and its removal. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core.h"

static struct catalogue_record record_of(struct engine_segment *segment, enum catalogue_state state)
{
	segment_assert_locked(segment);
	struct part *last = segment->part_count ? segment->parts[segment->part_count - 1] : NULL;
	/* Without an open part an OPEN record announces the next one. */
	bool announced = state == CATALOGUE_OPEN && !segment->wal;
	bool begun = state == CATALOGUE_OPEN && segment->wal && segment->wal->durable > 0;
	struct catalogue_record record = {
		.uuid = segment->uuid,
		.number = engine_segment_number(segment),
		.node = segment->node,
		.epoch = segment->epoch,
		.class = (uint8_t)segment->class,
		.state = (uint8_t)state,
		.flags = (uint8_t)((segment->flags & CATALOGUE_FILELESS) | origin_flags(segment) |
				   (begun ? CATALOGUE_BEGUN : 0)),
		.part_start = announced ? segment->length
			      : last    ? last->start
					: 0,
		.durable = begun && engine_class_is_tree(segment->class) ? segment->durable : 0,
		.created_ns = segment->created_ns,
		.modified_ns = segment->modified_ns,
		.born_root = segment->born_root,
		.frames_next = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
								: segment->frames_end,
	};
	record.length = state == CATALOGUE_OPEN ? record.part_start : segment->durable;
	return record;
}

int segment_record_all(struct engine_segment *const *segments, size_t count,
		       enum catalogue_state state, struct reterr *err)
{
	struct catalogue_record one, *records = count > 1 ? calloc(count, sizeof(one)) : &one;

	invariant(count > 0);
	if (!records)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < count; i++) {
		segment_lock(segments[i]);
		segment_await(segments[i], SEGMENT_RECORDING);
		records[i] = record_of(segments[i], state);
		segment_unlock(segments[i]);
	}
	int r = catalogue_put_all(segment_engine(segments[0])->catalogue, records, count, err);
	if (records != &one)
		free(records);
	for (size_t i = 0; r == 0 && i < count; i++) {
		segment_lock(segments[i]);
		segments[i]->registered = state != CATALOGUE_FORGOTTEN;
		segment_unlock(segments[i]);
	}
	return r;
}

int segment_record(struct engine_segment *segment, enum catalogue_state state, struct reterr *err)
{
	/* A retired segment may still be sealed or evicted, which must not undo its removal. */
	if (atomic_load(&segment->retired) && state != CATALOGUE_FORGOTTEN)
		return 0;
	return segment_record_all(&segment, 1, state, err);
}

void segment_record_durable(struct engine_segment *segment)
{
	invariant(!segment_claimed(segment, SEGMENT_APPENDING | SEGMENT_RECORDING));
	if (atomic_load(&segment->retired))
		return;
	const struct catalogue_record record = record_of(segment, CATALOGUE_OPEN);
	segment_take(segment, SEGMENT_RECORDING);
	segment_unlock(segment);
	(void)!catalogue_put(segment_engine(segment)->catalogue, &record, NULL);
	segment_lock(segment);
	segment_release(segment, SEGMENT_RECORDING);
}

uint64_t engine_segments_changed_ns(const struct engine *e)
{
	return atomic_load(&e->segments_changed_ns);
}

uint64_t engine_segments_removed(const struct engine *e)
{
	return atomic_load(&e->counters.segments_removed);
}

const struct uuid *engine_segment_uuid(const struct engine_segment *segment)
{
	return &segment->uuid;
}

static uint64_t physical_size(const struct engine_segment *segment)
{
	uint64_t size = segment->sealed;
	if (segment->wal)
		size += wal_disk_size(segment->wal);
	else
		size = segment->length;
	return size - segment->remote;
}

/* Segment locked: of the engine's own sealed segments, only the current one can still grow. */
static bool is_final(struct engine *e, const struct engine_segment *segment)
{
	if (segment->state != SEGMENT_SEALED || segment_claimed(segment, SEGMENT_GROWING))
		return false;
	if (!segment_may_grow(segment))
		return !e->opened.clone || e->options.member != ENGINE_FOLLOWER;
	if (segment->class == ENGINE_CLASS_FOREIGN || e->options.member == ENGINE_FOLLOWER)
		return false;
	if (segment->class == ENGINE_CLASS_RESTORED || segment->full)
		return true;
	return !engine_class_is_tree(segment->class) &&
	       atomic_load(&e->current.by_class[segment->class]) != segment;
}

bool segment_has_files(const struct engine_segment *segment)
{
	segment_assert_locked(segment);
	return segment->class == ENGINE_CLASS_META ||
	       (segment->class == ENGINE_CLASS_RESTORED && !(segment->flags & CATALOGUE_FILELESS));
}

void engine_segment_info(struct engine *e, struct engine_segment *segment,
			 struct engine_segment_info *ret)
{
	if (engine_is_compacted(segment)) {
		compacted_info(segment, ret);
		return;
	}
	segment_lock(segment);
	*ret = (struct engine_segment_info){
		.uuid = segment->uuid,
		.number = engine_segment_number(segment),
		.node = segment->node,
		.epoch = segment->epoch,
		.class = segment->class,
		.state = segment_public_state(segment),
		.length = segment->length,
		.durable = segment->durable,
		.sealed = segment->sealed,
		.frames_end = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
							       : segment->frames_end,
		.physical = physical_size(segment),
		.created_ns = segment->created_ns,
		.modified_ns = segment->modified_ns,
		.born_root = segment->born_root,
		.frames_bad = segment->loaded == LOADED_FRAMES && segment->frames.bad,
		.final = is_final(e, segment),
		.inherited = !engine_is_own(segment),
		.remote = segment->remote,
		.asks = atomic_load(&segment->asks),
		.small_files = segment_has_files(segment),
		.writers = segment->writers,
	};
	segment_unlock(segment);
}

int engine_segment_create(struct engine *e, const struct uuid *uuid, struct engine_segment **ret)
{
	int r = engine_check_running(e, NULL);
	return r < 0 ? r : segment_add(e, uuid, 0, ENGINE_CLASS_FOREIGN, ret);
}

void engine_segment_set_time(struct engine *e, struct engine_segment *segment, uint64_t time_ns)
{
	(void)e;
	segment_lock(segment);
	segment->modified_ns = time_ns;
	segment_unlock(segment);
}

int engine_segment_begin(struct engine *e, enum engine_class class, const struct uuid *uuid,
			 struct engine_segment **ret)
{
	int r = engine_class_is_tree(class) ? engine_check_writable(e, NULL) : -EINVAL;
	return r < 0 ? r : segment_add(e, uuid, 0, class, ret);
}

void engine_segment_forget(struct engine *e, struct engine_segment *segment)
{
	(void)e;
	segment_lock(segment);
	/* If its first part could not be made, the next segment of its UUID clears the record. */
	const bool unused = segment->state == SEGMENT_NEW &&
			    !segment_claimed(segment, SEGMENT_APPENDING) && segment->writers == 0;
	if (unused)
		segment_enter(segment, SEGMENT_REMOVED);
	segment_unlock(segment);
	if (unused)
		segment_discard(segment);
}

void engine_writer_add(struct engine *e, struct engine_segment *segment)
{
	(void)e;
	segment_lock(segment);
	segment->writers++;
	segment_unlock(segment);
}

void engine_writer_drop(struct engine *e, struct engine_segment *segment)
{
	segment_lock(segment);
	invariant(segment->writers > 0);
	segment->writers--;
	segment->writers_gone_ms = e->clock->now_ms(e->clock);
	segment_unlock(segment);
}

int segment_with_sealing(struct engine_segment *segment, int (*step)(void *arg), void *arg)
{
	segment_lock(segment);
	segment_await(segment, SEGMENT_SEALING);
	const bool removed = segment_is_removed(segment);
	if (!removed)
		segment_take(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	if (removed)
		return -ENOENT;
	const int r = step(arg);
	segment_lock(segment);
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	return r;
}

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
		r = segment_record(segment, CATALOGUE_FORGOTTEN, NULL);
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

	int r = uuid_is_remnant(&segment->uuid)
			? superblock_require(segment_engine(segment), 0, FEATURE_REMNANTS, 0, err)
			: 0;
	if (r < 0)
		return r;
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

enum { REMOVAL_CLAIMS = SEGMENT_APPENDING | SEGMENT_COMMITTING | SEGMENT_SEALING };

/* Claims the segment against appends, commits and seals. -EBUSY it has writers; -ENOENT removed. */
static int take_for_removal(struct engine_segment *segment, uint64_t length_max)
{
	int r = 0;

	segment_lock(segment);
	segment_await(segment, REMOVAL_CLAIMS);
	if (segment_is_removed(segment))
		r = -ENOENT;
	else if (segment->writers && segment_engine(segment)->options.member !=
					     ENGINE_FOLLOWER) /* the leader decides */
		r = -EBUSY;
	if (r == 0 && segment->length > length_max)
		r = -EBUSY;
	if (r == 0)
		segment_take(segment, REMOVAL_CLAIMS);
	segment_unlock(segment);
	return r;
}

/* Owns REMOVAL_CLAIMS: drops the parts; current readers keep their references. */
static void forget_parts(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	segment_forward(segment);
	segment_lock(segment);
	while (segment->wal && wal_ahead_busy(segment->wal))
		segment_wait(segment);
	struct part **parts = segment->parts;
	size_t count = segment->part_count;
	segment_set_wal(segment, NULL);
	segment->parts = NULL;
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
 * Owns REMOVAL_CLAIMS: the outcome is unknown until the next open, so the segment must not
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
 * Owns REMOVAL_CLAIMS: the record failed with -ENOSPC, but a crash may resurrect it until the
 * flusher has written another. The open part is poisoned, so that any further commit needs a new
 * part and thus a new record.
 */
static void removal_refused(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	segment_lock(segment);
	if (segment->wal)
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
	int r = engine_check_writable(e, NULL);
	return r < 0 ? r : segment_remove(segment);
}

int segment_remove(struct engine_segment *segment)
{
	return segment_remove_up_to(segment, UINT64_MAX);
}

int segment_remove_up_to(struct engine_segment *segment, uint64_t length_max)
{
	struct engine *e = segment_engine(segment);
	struct reterr cause = {0};
	int r = engine_check_running(e, NULL);
	if (r == 0)
		r = segment_load_parts(segment, NULL);
	if (r == 0)
		r = take_for_removal(segment, length_max);
	if (r < 0)
		return r;
	if (segment->registered) /* the claims are ours */
		r = record_removal(segment, &cause);
	if (r == 0 && !points_retire(segment)) {
		forget_parts(segment);
		/*
		 * The removal is committed. The next open, or a reuse of the UUID, retries the
		 * cleanup.
		 */
		if (segment->registered)
			(void)!segment_remove_files(segment);
	}
	segment_lock(segment);
	segment_release(segment, REMOVAL_CLAIMS);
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
	const bool writable = engine_check_running(e, NULL) == 0;

	segment_lock(segment);
	segment_take(segment, REMOVAL_CLAIMS);
	segment_unlock(segment);
	forget_parts(segment);
	if (writable) /* otherwise, or after a failure, the next open deletes the files */
		(void)!segment_remove_files(segment);
	segment_lock(segment);
	segment_release(segment, REMOVAL_CLAIMS);
	segment_unlock(segment);
	if (writable)
		reserve_restore(e);
	engine_changed(e);
}
