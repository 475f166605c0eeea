/*
 * Creation, lookup and removal of segments. They are indexed by number (lock-free) and by UUID, and
 * those with unsealed parts are also on a list.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core.h"

/* ---- Tables --------------------------------------------------------------------------------- */

/* Iterates over the segments with UUID, from AFTER = NULL. Removed ones stay in the table, and a UUID may be reused. */
static struct engine_segment *with_uuid(struct engine *e, const struct uuid *uuid,
					const struct engine_segment *after)
{
	struct hash_link *link = after ? hash_table_find_next(&after->by_uuid)
				       : hash_table_find(&e->by_uuid, uuid, sizeof(*uuid));
	return HASH_ENTRY(link, struct engine_segment, by_uuid);
}

static struct engine_segment *find_locked(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *newest = NULL;
	for (struct engine_segment *s = NULL; (s = with_uuid(e, uuid, s));)
		if (!newest || s->number > newest->number)
			newest = s;
	return newest;
}

static bool is_readable(struct engine_segment *segment)
{
	segment_lock(segment);
	bool readable = segment->state != SEGMENT_REMOVED;
	segment_unlock(segment);
	return readable;
}

static bool is_visible(struct engine_segment *segment)
{
	return atomic_load(&segment->retired) == 0 && is_readable(segment);
}

static int leaf_for(struct engine *e, uint32_t number, _Atomic(struct engine_segment *) **ret_slot)
{
	struct segment_leaf *leaf = atomic_load(&e->leaves[number / SEGMENT_LEAF_SIZE]);
	if (!leaf) {
		leaf = calloc(1, sizeof(*leaf));
		if (!leaf)
			return -ENOMEM;
		atomic_store(&e->leaves[number / SEGMENT_LEAF_SIZE], leaf);
	}
	*ret_slot = &leaf->slots[number % SEGMENT_LEAF_SIZE];
	return 0;
}

static struct engine_segment *segment_new(struct engine *e, const struct uuid *uuid,
					  uint32_t number, enum engine_class class)
{
	struct engine_segment *segment = calloc(1, sizeof(*segment));
	if (!segment)
		return NULL;
	segment->engine = e;
	segment->uuid = *uuid;
	segment->number = number;
	segment->node = e->superblock.node;
	segment->class = class;
	segment->loaded = LOADED_FRAMES;
	(void)pthread_mutex_init(&segment->lock, NULL);
	(void)pthread_cond_init(&segment->changed, NULL);
	return segment;
}

static void segment_free(struct engine_segment *segment)
{
	for (size_t i = 0; i < segment->part_count; i++)
		part_unref(segment->parts[i]);
	free(segment->parts);
	(void)pthread_mutex_destroy(&segment->lock);
	(void)pthread_cond_destroy(&segment->changed);
	free(segment);
}

static int add_locked(struct engine *e, const struct uuid *uuid, uint32_t number,
		      enum engine_class class, struct engine_segment **ret)
{
	struct engine_segment *segment = find_locked(e, uuid);
	/* A removed one keeps its number and struct; its UUID may be used again. */
	if (segment && is_visible(segment)) {
		*ret = segment;
		return -EEXIST;
	}
	if (number == 0)
		number = atomic_load(&e->number_last) + 1;
	if (number > SEGMENT_NUMBER_MAX)
		return -EMFILE;

	_Atomic(struct engine_segment *) *slot;
	int r = leaf_for(e, number, &slot);
	if (r < 0)
		return r;
	segment = segment_new(e, uuid, number, class);
	if (!segment)
		return -ENOMEM;
	hash_table_insert(&e->by_uuid, &segment->by_uuid, &segment->uuid, sizeof(*uuid));
	atomic_store(slot, segment);
	if (number > atomic_load(&e->number_last))
		atomic_store(&e->number_last, number);
	*ret = segment;
	return 0;
}

int segment_add(struct engine *e, const struct uuid *uuid, uint32_t number, enum engine_class class,
		struct engine_segment **ret)
{
	(void)pthread_mutex_lock(&e->lock);
	int r = add_locked(e, uuid, number, class, ret);
	(void)pthread_mutex_unlock(&e->lock);
	return r;
}

int segment_set_inherited(struct engine_segment *segment, uint64_t length)
{
	struct part *part;
	int r = part_new(0, length, NULL, &part);
	if (r < 0)
		return r;
	part->bare = true;
	atomic_store(&part->remote, true);
	r = segment_push_part(segment, part);
	if (r < 0) {
		part_unref(part);
		return r;
	}
	segment->inherited = true;
	segment->length = segment->durable = segment->sealed = segment->remote = length;
	segment->frames_end = length; /* assumed, to avoid a fetch */
	segment->loaded = LOADED_PARTS;
	segment_enter(segment, SEGMENT_SEALED);
	return 0;
}

int segment_add_inherited(struct engine *e, const struct engine_inherited *inherited,
			  struct engine_segment **ret)
{
	struct engine_segment *segment;

	(void)pthread_mutex_lock(&e->lock);
	int r = add_locked(e, &inherited->uuid, 0, inherited->class, &segment);
	if (r == 0) {
		segment_lock(segment);
		segment->node = inherited->node;
		segment->epoch = inherited->epoch;
		segment->flags = inherited->fileless ? CATALOGUE_FILELESS : 0;
		segment->created_ns = segment->modified_ns = e->clock->wall_ns(e->clock);
		r = segment_set_inherited(segment, inherited->length);
		if (r < 0)
			segment_enter(segment, SEGMENT_REMOVED);
		segment_unlock(segment);
		*ret = segment;
	}
	(void)pthread_mutex_unlock(&e->lock);
	return r;
}

void segment_free_all(struct engine *e)
{
	for (unsigned i = 0; i < SEGMENT_LEAVES; i++) {
		struct segment_leaf *leaf = atomic_load(&e->leaves[i]);
		for (unsigned j = 0; leaf && j < SEGMENT_LEAF_SIZE; j++) {
			struct engine_segment *segment = atomic_load(&leaf->slots[j]);
			if (segment)
				segment_free(segment);
		}
		free(leaf);
	}
	hash_table_done(&e->by_uuid);
}

void segment_list_open(struct engine_segment *segment)
{
	struct engine *e = segment->engine;

	(void)pthread_mutex_lock(&e->lock);
	if (!segment->open_prev && e->open_list != segment) {
		segment->open_next = e->open_list;
		if (e->open_list)
			e->open_list->open_prev = segment;
		e->open_list = segment;
		e->open_count++;
	}
	(void)pthread_mutex_unlock(&e->lock);
}

void segment_unlist_open(struct engine_segment *segment)
{
	struct engine *e = segment->engine;

	(void)pthread_mutex_lock(&e->lock);
	if (segment->open_prev || e->open_list == segment) {
		if (segment->open_prev)
			segment->open_prev->open_next = segment->open_next;
		else
			e->open_list = segment->open_next;
		if (segment->open_next)
			segment->open_next->open_prev = segment->open_prev;
		segment->open_prev = NULL;
		e->open_count--;
	}
	(void)pthread_mutex_unlock(&e->lock);
}

size_t segment_open_list(struct engine *e, struct engine_segment ***ret)
{
	size_t n = 0;

	(void)pthread_mutex_lock(&e->lock);
	struct engine_segment **list =
		malloc((e->open_count + 1) * sizeof(struct engine_segment *));
	for (struct engine_segment *s = e->open_list; s && list; s = s->open_next)
		list[n++] = s;
	(void)pthread_mutex_unlock(&e->lock);
	*ret = list;
	return n;
}

int segment_record(struct engine_segment *segment, enum catalogue_state state, struct reterr *err)
{
	/* A retired segment may still be sealed or evicted, which must not undo its removal. */
	if (atomic_load(&segment->retired) && state != CATALOGUE_FORGOTTEN)
		return 0;
	segment_lock(segment);
	struct part *last = segment->part_count ? segment->parts[segment->part_count - 1] : NULL;
	/* Without an open part an OPEN record announces the next one. */
	bool announced = state == CATALOGUE_OPEN && !segment->wal;
	bool begun = state == CATALOGUE_OPEN && segment->wal && segment->wal->durable > 0;
	struct catalogue_record record = {
		.uuid = segment->uuid,
		.number = segment->number,
		.node = segment->node,
		.epoch = segment->epoch,
		.class = (uint8_t)segment->class,
		.state = (uint8_t)state,
		.flags = (uint8_t)((segment->flags & (CATALOGUE_REMOTE | CATALOGUE_FILELESS)) |
				   (segment->inherited ? CATALOGUE_INHERITED : 0) |
				   (begun ? CATALOGUE_BEGUN : 0)),
		.part_start = announced ? segment->length
			      : last    ? last->start
					: 0,
		.created_ns = segment->created_ns,
		.modified_ns = segment->modified_ns,
		.born_root = segment->born_root,
		.frames_next = segment->loaded == LOADED_FRAMES ? frame_scan_end(&segment->frames)
								: segment->frames_end,
	};
	record.length = state == CATALOGUE_OPEN ? record.part_start : segment->durable;
	segment_unlock(segment);
	int r = catalogue_put(segment->engine->catalogue, &record, err);
	if (r < 0)
		return r;
	segment_lock(segment);
	segment->registered = state != CATALOGUE_FORGOTTEN;
	segment_unlock(segment);
	return 0;
}

/* ---- The public part ------------------------------------------------------------------------ */

struct engine_segment *engine_segment_find(struct engine *e, const struct uuid *uuid)
{
	(void)pthread_mutex_lock(&e->lock);
	struct engine_segment *segment = find_locked(e, uuid);
	(void)pthread_mutex_unlock(&e->lock);
	return segment && is_visible(segment) ? segment : NULL;
}

struct engine_segment *engine_segment_find_readable(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *oldest = NULL;

	/* A successor with the same UUID is empty for as long as the retired segment exists. */
	(void)pthread_mutex_lock(&e->lock);
	for (struct engine_segment *s = NULL; (s = with_uuid(e, uuid, s));)
		if ((!oldest || s->number < oldest->number) && is_readable(s))
			oldest = s;
	(void)pthread_mutex_unlock(&e->lock);
	return oldest;
}

bool segment_is_known(struct engine *e, const struct uuid *uuid)
{
	(void)pthread_mutex_lock(&e->lock);
	bool known = find_locked(e, uuid) != NULL;
	(void)pthread_mutex_unlock(&e->lock);
	return known;
}

struct engine_segment *segment_at_number(struct engine *e, uint32_t number)
{
	if (number == 0 || number > SEGMENT_NUMBER_MAX)
		return NULL;
	struct segment_leaf *leaf = atomic_load(&e->leaves[number / SEGMENT_LEAF_SIZE]);
	return leaf ? atomic_load(&leaf->slots[number % SEGMENT_LEAF_SIZE]) : NULL;
}

struct engine_segment *engine_segment_at(struct engine *e, uint32_t number)
{
	struct engine_segment *segment = segment_at_number(e, number);
	return segment && is_visible(segment) ? segment : NULL;
}

struct engine_segment *segment_next_readable(struct engine *e, uint32_t after)
{
	uint32_t last = atomic_load(&e->number_last);

	for (uint32_t number = after + 1; number <= last; number++) {
		struct engine_segment *segment = segment_at_number(e, number);
		if (segment && is_readable(segment))
			return segment;
	}
	return NULL;
}

struct engine_segment *engine_segment_next(struct engine *e, uint32_t after)
{
	struct engine_segment *segment = segment_next_readable(e, after);

	while (segment && atomic_load(&segment->retired))
		segment = segment_next_readable(e, segment->number);
	return segment;
}

uint32_t engine_number_last(const struct engine *e)
{
	return atomic_load(&e->number_last);
}

void engine_skip_numbers(struct engine *e, uint32_t last)
{
	(void)pthread_mutex_lock(&e->lock);
	if (last > atomic_load(&e->number_last))
		atomic_store(&e->number_last, last);
	(void)pthread_mutex_unlock(&e->lock);
}

uint64_t engine_segments_changed_ns(const struct engine *e)
{
	return atomic_load(&e->segments_changed_ns);
}

uint64_t engine_segments_removed(const struct engine *e)
{
	return atomic_load(&e->segments_removed);
}

uint32_t engine_segment_number(const struct engine_segment *segment)
{
	return segment->number;
}

const struct uuid *engine_segment_uuid(const struct engine_segment *segment)
{
	return &segment->uuid;
}

static uint64_t physical_size(const struct engine_segment *segment)
{
	uint64_t size = segment->sealed;
	if (segment->wal)
		size += segment->wal->reserved + PART_TABLE_COPIES * segment->wal->table_reserved;
	else
		size = segment->length;
	return size - segment->remote;
}

/* Segment locked: of the engine's own sealed segments, only the current one can still grow. */
static bool is_final(struct engine *e, const struct engine_segment *segment)
{
	if (segment->state != SEGMENT_SEALED || segment_claimed(segment, SEGMENT_GROWING))
		return false;
	if (segment->inherited)
		return !e->clone || e->options.member != ENGINE_FOLLOWER;
	if (segment->class == ENGINE_CLASS_FOREIGN || e->options.member == ENGINE_FOLLOWER)
		return false;
	if (segment->class == ENGINE_CLASS_RESTORED || segment->full)
		return true;
	return !engine_class_is_tree(segment->class) &&
	       atomic_load(&e->current[segment->class]) != segment;
}

bool segment_has_files(const struct engine_segment *segment)
{
	return segment->class == ENGINE_CLASS_META ||
	       (segment->class == ENGINE_CLASS_RESTORED && !(segment->flags & CATALOGUE_FILELESS));
}

void engine_segment_info(struct engine *e, struct engine_segment *segment,
			 struct engine_segment_info *ret)
{
	segment_lock(segment);
	*ret = (struct engine_segment_info){
		.uuid = segment->uuid,
		.number = segment->number,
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
		.inherited = segment->inherited,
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
	if (segment->state == SEGMENT_NEW && !segment_claimed(segment, SEGMENT_APPENDING) &&
	    segment->writers == 0)
		segment_enter(segment, SEGMENT_REMOVED);
	segment_unlock(segment);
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

int segment_remove_files(struct engine_segment *segment)
{
	struct disk *disk = segment->engine->disk;

	int r = remove_dir(disk, PART_DATA, &segment->uuid);
	if (r == 0)
		r = remove_dir(disk, PART_TABLE, &segment->uuid);
	if (r == 0)
		r = disk_sync_dir(disk, "segments");
	if (r == 0)
		r = disk_sync_dir(disk, "sealed");
	if (r == 0)
		r = segment_record(segment, CATALOGUE_FORGOTTEN, NULL);
	return r;
}

/* Segment locked: it was removed, and its files or its record are not gone. APPENDING removes them. */
static bool has_leftovers(const struct engine_segment *segment)
{
	return segment_is_removed(segment) && segment->registered;
}

/* A removed segment of UUID whose files are not all gone, locked; NULL if there is none. */
static struct engine_segment *lock_leftover(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *s;

	(void)pthread_mutex_lock(&e->lock);
	for (s = NULL; (s = with_uuid(e, uuid, s));) {
		segment_lock(s);
		if (has_leftovers(s))
			break;
		segment_unlock(s);
	}
	(void)pthread_mutex_unlock(&e->lock);
	return s;
}

static bool was_made_before(struct engine_segment *segment)
{
	struct engine *e = segment->engine;
	bool found = false;

	(void)pthread_mutex_lock(&e->lock);
	for (struct engine_segment *s = NULL; !found && (s = with_uuid(e, &segment->uuid, s));)
		found = s != segment;
	(void)pthread_mutex_unlock(&e->lock);
	return found;
}

int segment_clear_way(struct engine_segment *segment, struct reterr *err)
{
	struct engine_segment *old;
	char text[UUID_TEXT_LENGTH + 1];
	int r = 0;

	if (was_made_before(segment))
		points_free_uuid(segment->engine, &segment->uuid);
	while (r == 0 && (old = lock_leftover(segment->engine, &segment->uuid))) {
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
	if (was_made_before(segment))
		roots_await_publisher(segment->engine);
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
	else if (segment->writers &&
		 segment->engine->options.member != ENGINE_FOLLOWER) /* the leader decides */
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
	struct engine *e = segment->engine;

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
	page_cache_drop(e->cache, segment->number);
	for (size_t i = 0; i < count; i++) {
		part_files_removed(e, parts[i]);
		part_unref(parts[i]);
	}
	free(parts);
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
	(void)reterr_set(
		&reason, -EIO,
		"segment %s: the outcome of its removal is unknown: %.300s; mount it again to see",
		uuid_format(&segment->uuid, text), cause->text);
	engine_turn_read_only(segment->engine, &reason);
}

/*
 * Owns REMOVAL_CLAIMS: the record failed with -ENOSPC, but a crash may resurrect it until the
 * flusher has written another. The open part is poisoned, so that any further commit needs a new
 * part and thus a new record.
 */
static void removal_refused(struct engine_segment *segment)
{
	struct engine *e = segment->engine;

	segment_lock(segment);
	if (segment->wal)
		segment_poison(segment, -ENOSPC);
	segment_unlock(segment);
	atomic_store(&e->removal_refused, true);
	background_dirty(e);
}

static int record_removal(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment->engine;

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
	struct engine *e = segment->engine;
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
	reserve_restore(e);
	engine_changed(e);
	return 0;
}

void segment_purge(struct engine_segment *segment)
{
	struct engine *e = segment->engine;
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
