/* Formatting, opening and closing a store, and its statistics. */
#include "engine/engine.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/clock.h"
#include "engine/core.h"
#include "engine/meta/unfinished.h"
#include "engine/part/list.h"
#include "engine/remote/inherited_parts.h"

constexpr uint64_t FLUSH_INTERVAL_MS_DEFAULT = 1000;
constexpr uint64_t SEGMENT_SIZE_DEFAULT = 1 << 30;
constexpr uint64_t IDLE_SEAL_MS_DEFAULT = (uint64_t)60 * 1000;
/*
 * Each part costs files. Only the leader knows whether a client keeps a segment open for occasional
 * appends, so a follower waits longer before it seals.
 */
constexpr uint64_t IDLE_SEAL_FOLLOWER_MS = (uint64_t)3600 * 1000;
constexpr uint64_t CACHE_SIZE_DEFAULT = 8 << 20;

/* ---- Format --------------------------------------------------------------------------------- */

/* A superblock anywhere in the listing means -EEXIST rather than -ENOTEMPTY. */
static int check_empty(void *arg, const char *name, bool is_dir)
{
	int *found = arg;

	/* A fresh ext4 has lost+found, which repair also uses. */
	if (!is_dir && (strcmp(name, "lock") == 0 || strcmp(name, STORE_UNFINISHED_PATH) == 0))
		return 0;
	if (is_dir && strcmp(name, "lost+found") == 0)
		return 0;
	if (strcmp(name, SUPERBLOCK_PATH) == 0)
		*found = -EEXIST;
	else if (*found == 0)
		*found = -ENOTEMPTY;
	return 0;
}

static int fill_superblock(struct disk *disk, const struct engine_format_options *options,
			   struct superblock *sb)
{
	uint64_t block_size = options->block_size ? options->block_size : ENGINE_BLOCK_SIZE_DEFAULT;
	uint32_t node = options->node ? options->node : 1;
	int r = superblock_init(disk, block_size, node, clock_wall_ns(), sb);
	if (r == 0 && !uuid_is_zero(&options->store))
		sb->store = options->store;
	return r;
}

/* The disk's tree must be empty. */
static int check_unused(struct disk *disk, struct reterr *err)
{
	int found = 0;
	int r = disk_list(disk, "", check_empty, &found);
	if (r == 0)
		r = found;
	if (r == -EEXIST)
		return reterr_set(err, r, "a store already exists there");
	if (r == -ENOTEMPTY)
		return reterr_set(err, r, "the directory is not empty");
	return r;
}

int engine_format(struct disk *disk, const struct engine_format_options *options,
		  struct reterr *err)
{
	struct engine_format_options defaults = {};
	struct superblock sb;

	if (!options)
		options = &defaults;
	uint64_t block = options->block_size ? options->block_size : ENGINE_BLOCK_SIZE_DEFAULT;
	if (block < ENGINE_BLOCK_SIZE_MIN || block > ENGINE_BLOCK_SIZE_MAX ||
	    block % ENGINE_BLOCK_SIZE_MIN)
		return reterr_set(err, -EINVAL,
				  "the block size must be a multiple of 64 KiB from 64 KiB to 64 "
				  "MiB, not %" PRIu64 " bytes",
				  block);
	/* Check before locking, to leave no lock file in a foreign directory, and again after. */
	int r = check_unused(disk, err);
	if (r == 0)
		r = disk->ops->lock(disk, true, err);
	if (r == 0)
		r = check_unused(disk, err);
	if (r == 0)
		r = fill_superblock(disk, options, &sb);
	if (r == 0)
		r = part_dirs_create(disk, err);
	if (r == 0)
		r = catalogue_create(disk, &sb.store);
	if (r == 0)
		r = root_log_create(disk);
	if (r == 0)
		r = disk_sync_dir(disk, "");
	if (r == 0 && options->prepare)
		r = options->prepare(options->arg, err);
	/* The superblock last: without it there is no store. */
	if (r == 0)
		r = superblock_write(disk, &sb, err);
	if (r == 0)
		r = disk_sync_dir(disk, "");
	if (r < 0 && !(err && err->code))
		(void)reterr_set(err, r, "cannot create the store: %s", strerror(-r));
	return r;
}

/* ---- Open ----------------------------------------------------------------------------------- */

static void init_locks(struct engine *e)
{
	current_segments_init(&e->current);
	rwlock_init(&e->quota.lock, "engine.quota");
	segment_slots_init(&e->slots);
	segment_table_init(&e->table);
	change_log_init(&e->changes);
	points_init(&e->points);
	open_files_init(&e->files);
	publisher_init(&e->publisher);
	batch_index_init(&e->batches);
	remnant_cache_init(&e->remnant_cache);
	batch_writer_init(&e->batch_writer);
	background_init(&e->background);
	engine_state_init(&e->state);
	superblock_writer_init(&e->superblock_writer);
	shed_init(&e->shed);
	reserve_init(&e->reserve);
	disk_usage_init(&e->usage);
	listeners_init(&e->listeners);
	damage_table_init(&e->damage);
}

static void destroy(struct engine *e)
{
	points_close(e, false);
	open_files_done(&e->files);
	segment_table_done(e);
	segment_slots_done(&e->slots);
	catalogue_close(e->catalogue);
	root_log_close(e->root_log);
	journal_free(e->journal);
	shed_done(&e->shed);
	reserve_done(&e->reserve);
	disk_usage_done(&e->usage);
	page_cache_free(e->cache);
	recent_free(e->recent);
	pool_free(e->pool);
	current_segments_done(&e->current);
	rwlock_done(&e->quota.lock);
	change_log_done(&e->changes);
	points_done(&e->points);
	publisher_done(&e->publisher);
	remnant_cache_done(&e->remnant_cache);
	batch_index_done(&e->batches);
	batch_writer_done(&e->batch_writer);
	background_done(&e->background);
	engine_state_done(&e->state);
	superblock_writer_done(&e->superblock_writer);
	listeners_done(&e->listeners);
	damage_table_done(&e->damage);
	free(e);
}

static int engine_new(struct disk *disk, const struct engine_options *options, struct engine **ret)
{
	struct engine *e = calloc(1, sizeof(*e));
	if (!e)
		return -ENOMEM;
	e->disk = disk;
	if (options)
		e->options = *options;
	struct engine_options *o = &e->options;
	o->flush_interval_ms = o->flush_interval_ms ? o->flush_interval_ms
						    : FLUSH_INTERVAL_MS_DEFAULT;
	o->segment_size_max = o->segment_size_max ? o->segment_size_max : SEGMENT_SIZE_DEFAULT;
	if (o->idle_seal_ms == 0)
		o->idle_seal_ms = o->member == ENGINE_FOLLOWER ? IDLE_SEAL_FOLLOWER_MS
							       : IDLE_SEAL_MS_DEFAULT;
	o->cache_size_max = o->cache_size_max ? o->cache_size_max : CACHE_SIZE_DEFAULT;
	atomic_store(&e->limit.bytes, o->disk_max);
	e->window = o->disk_max ? open_part_window(o->disk_max) : OPEN_PART_WINDOW;
	e->clock = o->clock ? o->clock : clock_system();
	e->opened.time_ns = e->clock->wall_ns(e->clock);
	init_locks(e);
	if (pool_new(&e->pool) < 0 || recent_new(e->pool, e->clock, &e->recent) < 0 ||
	    page_cache_new(o->cache_size_max, &e->cache) < 0) {
		destroy(e);
		return -ENOMEM;
	}
	*ret = e;
	return 0;
}

static int apply_record(struct engine_segment *segment, const struct catalogue_record *record)
{
	segment->node = record->node;
	segment->epoch = record->epoch;
	segment->created_ns = record->created_ns;
	segment->modified_ns = record->modified_ns;
	segment->born_root = record->born_root;
	segment->registered = true;
	segment->flags = record->flags & (CATALOGUE_REMOTE | CATALOGUE_BEGUN | CATALOGUE_FILELESS);
	const enum segment_origin origin = origin_of_flags(record->flags);
	if (origin != ORIGIN_OWN && record->state <= CATALOGUE_SEALED)
		return segment_set_absent(segment, origin, record->length);
	switch (record->state) {
	case CATALOGUE_OPEN:
		segment->length = record->length;
		segment->needed = record->durable;
		segment_enter(segment, SEGMENT_FOUND);
		break;
	case CATALOGUE_SEALED:
		segment->length = segment->durable = segment->sealed = record->length;
		segment->frames_end = record->frames_next;
		segment->loaded = LOADED_NOTHING;
		segment_enter(segment, SEGMENT_SEALED);
		break;
	case CATALOGUE_REMOVED:
	case CATALOGUE_FORGOTTEN: /* never passed by catalogue_open */
		segment_enter(segment, SEGMENT_REMOVED);
		break;
	}
	return 0;
}

static int load_record(void *arg, const struct catalogue_record *record)
{
	struct engine *e = arg;
	struct engine_segment *segment;

	if (!segment_class_is_known(record->class))
		return -EBADMSG;
	int r = segment_add(e, &record->uuid, record->number, (enum engine_class)record->class,
			    &segment);
	if (r < 0)
		return r == -EEXIST ? -EBADMSG : r;
	/* The tree starts new segments after each open. */
	segment->full = engine_class_is_tree(segment->class);
	return apply_record(segment, record);
}

/* Reads the superblock, and decides whether this process may write. */
static int load_superblock(struct engine *e, struct reterr *err)
{
	struct reterr reason = {};

	int r = superblock_load(e, err);
	if (r == 0)
		r = identity_check(e, &reason, err);
	if (r < 0)
		return r;
	e->geometry = part_geometry_of(e->superblock.block_size);
	if (e->options.read_only)
		(void)reterr_set(&reason, -EROFS, "it was opened read-only");
	if (reason.code)
		engine_state_open_read_only(&e->state, &reason);
	return journal_new(e->disk, &e->superblock.store, reason.code != 0, &e->journal);
}

/*
 * If the catalogue lost records, a sealed segment may have grown since its last one. Recovery must
 * find those parts, or the next append would overwrite acknowledged bytes. Imports never grow.
 */
static int check_grown(struct engine *e, struct engine_segment *segment)
{
	struct part_list list;

	bool whole = segment->class == ENGINE_CLASS_RESTORED && segment->epoch <= 1;
	if (segment->state != SEGMENT_SEALED || !segment_may_grow(segment) || whole)
		return 0;
	int r = part_list_load(e->disk, &segment->uuid, &list);
	if (r < 0)
		return r;
	if (part_list_goes_on(&list, segment->length))
		segment_enter(segment, SEGMENT_FOUND);
	part_list_done(&list);
	return 0;
}

/*
 * Makes a segment without a catalogue record readable. The store is already read-only, so nothing
 * is written on a guess; fsck adopts the segment permanently.
 */
static int read_unknown(struct engine *e, const struct uuid *uuid)
{
	struct catalogue_record record = {
		.node = e->superblock.node, .epoch = 1, .state = CATALOGUE_OPEN};
	struct engine_segment *segment;

	int r = part_list_class(e->disk, uuid);
	if (r == ENGINE_CLASS_RESTORED)
		record.flags = CATALOGUE_FILELESS;
	if (r >= 0)
		r = segment_add(e, uuid, 0, (enum engine_class)r, &segment);
	return r < 0 ? r : apply_record(segment, &record);
}

/* Checks a segment directory against the catalogue, which may have lost records. */
static int check_known(void *arg, const struct uuid *uuid)
{
	struct engine *e = arg;
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr damage;

	struct engine_segment *segment = engine_segment_find_stored(e, uuid);
	if (segment)
		segment->listed = true;
	/* The files of a shed segment are leftovers. */
	if (segment && segment_wants_copies(segment))
		return segment->has_parts ? 0 : inherited_parts_load(segment);
	if (segment && (e->opened.catalogue_damaged || catalogue_was_torn(e->catalogue)))
		return check_grown(e, segment);
	int r = segment_is_known(e, uuid) ? 0 : part_list_has_bytes(e->disk, &e->geometry, uuid);
	if (r <= 0)
		return r;
	(void)reterr_set(
		&damage, -EBADMSG,
		"catalogue: there is no record of segment %s, which has files; `protofs fsck --repair` adopts it",
		uuid_format(uuid, text));
	e->opened.catalogue_damaged = true;
	engine_note_damage(e, &damage);
	return read_unknown(e, uuid);
}

/*
 * Finds out which bytes are remote: loads the part lists of evicted segments.
 * Other lists load lazily. After a failure, the next read retries and returns the error.
 */
static void load_remote(struct engine *e)
{
	struct engine_segment *segment;

	for (uint32_t number = 0; (segment = engine_segment_next(e, number));
	     number = engine_segment_number(segment)) {
		if (engine_is_own(segment) && !(segment->flags & CATALOGUE_REMOTE))
			continue;
		(void)segment_load_parts(segment, nullptr);
		disk_usage_touch(segment);
	}
}

/* A corrupt log must not pass for an older or empty one. A store without atoms cannot have had a root. */
static void expect_lost_roots(struct engine *e)
{
	struct engine_segment *segment = engine_segment_next(e, 0);
	uint64_t time_ns;

	while (segment && engine_class_is_tree(segment->class))
		segment = engine_segment_next(e, engine_segment_number(segment));
	if (segment)
		engine_history_expect(
			e, root_log_expected(e->root_log, e->opened.recovered, &time_ns));
}

static int load(struct engine *e, struct reterr *err)
{
	struct reterr damage = {};

	int r = load_superblock(e, err);
	if (r == 0)
		r = damage_load(e, err);
	if (r < 0)
		return r;
	r = catalogue_open(e->disk, &e->superblock.store, engine_is_read_only(e), load_record, e,
			   &damage, &e->catalogue);
	e->opened.number_last = engine_number_last(e);
	e->opened.catalogue_damaged = r == -EBADMSG || r == -ENOENT;
	if (e->opened.catalogue_damaged)
		engine_note_damage(e, &damage);
	else if (r < 0)
		return reterr_set(err, r, "%s", damage.text);
	r = part_list_segments(e->disk, check_known, e);
	if (r < 0)
		return reterr_set(err, r, "cannot list the segments: %s", strerror(-r));
	r = root_log_open(e->disk, engine_is_read_only(e), &damage, &e->root_log);
	const bool roots_damaged = r == -EBADMSG && e->root_log;
	if (roots_damaged)
		engine_note_damage(e, &damage);
	else if (r < 0)
		return reterr_set(err, r, "%s", damage.text);
	engine_find_lost(e);
	/* Free space first: the crash may have left the disk too full for recovery. */
	if (!engine_is_read_only(e)) {
		stage_clear(e);
		reserve_open(e);
		/* If this fails, the write that needs the directory reports it. */
		(void)part_dirs_create(e->disk, nullptr);
	}
	r = engine_recover(e, err);
	if (r == 0 && roots_damaged)
		expect_lost_roots(e);
	if (r == 0)
		load_remote(e);
	return r;
}

static void report_healed(struct engine *e, const char *path)
{
	struct reterr event;

	(void)reterr_set(&event, -EBADMSG,
			 "%s was corrupt or missing, and is restored from its copy: check the disk",
			 path);
	engine_report(e, &event);
}

/* Gives the superblock and the catalogue all their copies. After a failure, the next open retries. */
static void heal_metadata(struct engine *e)
{
	if (superblock_heal(e) == 0 && e->superblock.bad_copies)
		report_healed(e, SUPERBLOCK_PATH);
	if (catalogue_heal(e->catalogue, nullptr) == 0 && catalogue_was_restored(e->catalogue))
		report_healed(e, CATALOGUE_PATH);
}

/* A clone that does not follow its bucket writes nothing, so it cannot heal. */
static void report_unhealed(struct engine *e)
{
	struct reterr event;

	if (e->options.read_only || e->opened.catalogue_damaged ||
	    !catalogue_was_restored(e->catalogue))
		return;
	(void)reterr_set(
		&event, -EBADMSG,
		"%s is corrupt or missing, and its mirror is used: run `protofs fsck --repair`",
		CATALOGUE_PATH);
	engine_report(e, &event);
}

int engine_open(struct disk *disk, const struct engine_options *options, struct reterr *err,
		struct engine **ret)
{
	struct engine *e;

	int r = superblock_exists(disk, err);
	if (r == 0)
		r = disk->ops->lock(disk, !(options && options->read_only), err);
	if (r < 0)
		return r;
	r = engine_new(disk, options, &e);
	if (r < 0)
		return reterr_set(err, r, "the store cannot be opened: %s", strerror(-r));
	r = load(e, err);
	if (r == 0 && e->opened.clone && engine_is_read_only(e))
		report_unhealed(e);
	if (r == 0 && !engine_is_read_only(e)) {
		e->opened.writable = true;
		heal_metadata(e);
		r = background_start(e);
		if (r < 0)
			(void)reterr_set(
				err, r,
				"cannot start a thread: %s; check `ulimit -u` and TasksMax=",
				strerror(-r));
	}
	if (r == 0) {
		garbage_load(e);
		recover_roots_restore(e);
	}
	if (r < 0) {
		destroy(e);
		if (!(err && err->code))
			(void)reterr_set(err, r, "the store cannot be opened: %s", strerror(-r));
		return r;
	}
	*ret = e;
	return 0;
}

void engine_abandon(struct engine *e)
{
	if (!e)
		return;
	background_stop(e);
	destroy(e);
}

static int write_marks(struct engine *e, struct reterr *err)
{
	int r = root_log_mark(e->root_log, err);
	if (r == 0)
		r = catalogue_mark(e->catalogue, err);
	return r < 0 ? r : journal_mark(e->journal, err);
}

/*
 * Writes the clean-shutdown marks, after which an unreadable last record is corrupt, not torn. They hold
 * no data. If even the reserve has no room for them, the next close writes them.
 */
static int mark_clean(struct engine *e, struct reterr *err)
{
	struct reterr why = {};

	int r = write_marks(e, &why);
	if (r == -ENOSPC && reserve_release(e)) {
		r = write_marks(e, &why);
		reserve_restore(e);
	}
	/* A root whose publication has failed must not return unannounced. */
	if (r == -ENOSPC &&
	    (!root_log_has_failed(e->root_log) || root_log_leave_failed(e->root_log) == 0))
		return 0;
	return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
}

int engine_close(struct engine *e, struct reterr *err)
{
	int r = 0;

	if (!e)
		return 0;
	background_stop(e);
	points_close(e, true);
	if (e->opened.writable) {
		r = commit_all(e, err); /* locally, without the durability barrier */
		roots_end(e);           /* the dangling root may have become complete */
		const int saved = damage_save(e, r == 0 ? err : nullptr);
		r = r < 0 ? r : saved;
	}
	if (e->opened.writable && !engine_is_read_only(e)) {
		int sealed = engine_seal(e, nullptr, r == 0 ? err : nullptr);
		if (r == 0)
			r = sealed;
		(void)catalogue_heal(e->catalogue,
				     nullptr); /* a full disk may have broken the mirror */
		/* An inherited segment may have no file that would reveal the loss of its record. */
		if (superblock_flags(&e->superblock_writer) & SUPERBLOCK_INHERITS)
			catalogue_checkpoint(e->catalogue);
		if (r == 0)
			r = mark_clean(e, err);
		root_log_copy_newest(e->root_log);
		engine_unnamed_save(e);
	}
	destroy(e);
	return r;
}

/* ---- Statistics ------------------------------------------------------------------------------ */

void engine_stats(struct engine *e, struct engine_stats *ret)
{
	struct disk_space space = {};

	*ret = (struct engine_stats){
		.store = e->superblock.store,
		.block_size = e->superblock.block_size,
		.node = e->superblock.node,
		.disk_path = e->disk->ops->name,
		.opened_ns = e->opened.time_ns,
		.recovered = e->opened.recovered,
		.clone = e->opened.clone,
		.copied = e->opened.copied,
		.catalogue_damaged = e->opened.catalogue_damaged,
		.files_first = superblock_flags(&e->superblock_writer) & SUPERBLOCK_FILES,
		.appends = atomic_load(&e->counters.appends),
		.bytes_appended = atomic_load(&e->counters.bytes_appended),
		.commits = atomic_load(&e->counters.commits),
		.commit_waiters = atomic_load(&e->counters.commit_waiters),
		.roots_published = atomic_load(&e->counters.roots_published),
		.parts_sealed = atomic_load(&e->counters.parts_sealed),
		.parts_poisoned = atomic_load(&e->counters.parts_poisoned),
		.parts_evicted = atomic_load(&e->counters.parts_evicted),
		.errors = atomic_load(&e->counters.errors),
		.buffer_bytes = pool_bytes(e->pool),
	};
	change_log_stats(e, ret);
	engine_root_range(e, &ret->roots_first, &ret->roots_last);
	page_cache_stats(e->cache, &ret->cache_hits, &ret->cache_misses, &ret->cache_bytes);
	ret->cache_bytes += recent_bytes(e->recent);
	if (e->disk->ops->space(e->disk, &space) == 0) {
		ret->disk_total = space.total;
		ret->disk_available = space.available;
	}
	publisher_stats(&e->publisher, ret);
	engine_state_stats(&e->state, ret);
	limit_stats(e, ret);
}
