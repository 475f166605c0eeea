/*
 * Lost ranges are saved before their caller goes on. Corrupt ones are saved by the flusher, since a
 * read must not wait for that, and another read would find them again.
 */
#include <errno.h>
#include <string.h>

#include "engine/core.h"

void damage_table_init(struct damage_table *table)
{
	mutex_init(&table->saving, "engine.damage_table.saving");
	mutex_init(&table->lock, "engine.damage_table");
}

void damage_table_done(struct damage_table *table)
{
	damage_file_done(&table->file);
	mutex_done(&table->lock);
	mutex_done(&table->saving);
}

static void changed_locked(struct damage_table *table)
{
	const unsigned corrupt = table->file.corrupt.count ? ENGINE_DAMAGE_CORRUPT : 0;
	const unsigned lost = table->file.lost.count ? ENGINE_DAMAGE_LOST : 0;

	table->unsaved = true;
	atomic_store(&table->kinds, corrupt | lost);
	atomic_fetch_add(&table->changes, 1);
}

/* ---- The files ------------------------------------------------------------------------------- */

int damage_load(struct engine *e, struct reterr *err)
{
	struct damage_table *table = &e->damage;

	const int r = damage_file_read(e->disk, &e->superblock, &table->file, err);
	if (r < 0)
		return r;
	changed_locked(table);
	/* A crash may have come between the two copies, or before the superblock's flag. */
	table->unsaved = r > 0 ||
			 (table->file.lost.count > 0 && !(e->superblock.flags & SUPERBLOCK_LOST));
	if (table->unsaved)
		background_flush(e);
	return 0;
}

static int write_files(struct engine *e, const struct damage_file *file, struct reterr *err)
{
	int r = damage_file_write(e->disk, file, err);

	/* Removing a segment must work on a full disk. */
	if (r == -ENOSPC && reserve_release(e)) {
		r = damage_file_write(e->disk, file, err);
		reserve_restore(e);
	}
	if (r == 0 && file->lost.count > 0)
		r = superblock_require(e, SUPERBLOCK_LOST, err);
	return r;
}

/* Holds SAVING. */
static int save(struct engine *e, struct reterr *err)
{
	struct damage_table *table = &e->damage;
	CLEANUP(damage_file_done) struct damage_file copy = {};

	mutex_lock(&table->lock);
	if (!table->unsaved || e->options.read_only) {
		mutex_unlock(&table->lock);
		return 0;
	}
	const uint64_t changes = atomic_load(&table->changes);
	copy.generation = ++table->file.generation;
	int r = segment_ranges_add_all(&copy.lost, &table->file.lost);
	if (r == 0)
		r = segment_ranges_add_all(&copy.corrupt, &table->file.corrupt);
	mutex_unlock(&table->lock);

	r = r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : write_files(e, &copy, err);
	mutex_lock(&table->lock);
	table->unsaved = r < 0 || changes != atomic_load(&table->changes);
	mutex_unlock(&table->lock);
	return r;
}

int damage_save(struct engine *e, struct reterr *err)
{
	mutex_lock(&e->damage.saving);
	const int r = save(e, err);
	mutex_unlock(&e->damage.saving);
	return r;
}

int engine_damage_keep(struct engine *e, struct reterr *err)
{
	CLEANUP(damage_file_done) struct damage_file file = {};

	if (engine_damage_changes(e) <= 1)
		return 0; /* as loaded */
	int r = damage_file_read(e->disk, &e->superblock, &file, err);
	if (r < 0)
		return r;
	file.generation++;
	segment_ranges_done(&file.corrupt);
	r = engine_damage_list(e, ENGINE_DAMAGE_CORRUPT, &file.corrupt);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r))
		     : damage_file_write(e->disk, &file, err);
}

/* ---- Queries --------------------------------------------------------------------------------- */

int engine_damage_list(struct engine *e, enum engine_damage kinds, struct segment_ranges *ret)
{
	struct damage_table *table = &e->damage;
	int r = 0;

	if (!(atomic_load(&table->kinds) & kinds))
		return 0;
	mutex_lock(&table->lock);
	if (kinds & ENGINE_DAMAGE_LOST)
		r = segment_ranges_add_all(ret, &table->file.lost);
	if (r == 0 && kinds & ENGINE_DAMAGE_CORRUPT)
		r = segment_ranges_add_all(ret, &table->file.corrupt);
	mutex_unlock(&table->lock);
	return r;
}

bool engine_damage_find(struct engine *e, enum engine_damage kinds,
			const struct segment_range *range, struct segment_range *ret)
{
	struct damage_table *table = &e->damage;
	struct segment_range rest = *range, first = {};

	if (!(atomic_load(&table->kinds) & kinds))
		return false;
	mutex_lock(&table->lock);
	bool found = kinds & ENGINE_DAMAGE_LOST &&
		     segment_ranges_find(&table->file.lost, &rest, &first);
	if (found)
		rest.to = first.from;
	if (kinds & ENGINE_DAMAGE_CORRUPT)
		found |= segment_ranges_find(&table->file.corrupt, &rest, &first);
	mutex_unlock(&table->lock);
	if (found && ret)
		*ret = first;
	return found;
}

bool damage_find(struct engine_segment *segment, enum engine_damage kinds, uint64_t from,
		 uint64_t to, struct segment_range *ret)
{
	return engine_damage_find(segment_engine(segment), kinds,
				  &(struct segment_range){segment->uuid, from, to}, ret);
}

uint64_t engine_damage_bytes(struct engine *e, enum engine_damage kinds)
{
	struct damage_table *table = &e->damage;
	uint64_t bytes = 0;

	mutex_lock(&table->lock);
	if (kinds & ENGINE_DAMAGE_LOST)
		bytes += segment_ranges_bytes(&table->file.lost);
	if (kinds & ENGINE_DAMAGE_CORRUPT)
		bytes += segment_ranges_bytes(&table->file.corrupt);
	mutex_unlock(&table->lock);
	return bytes;
}

uint64_t engine_damage_changes(const struct engine *e)
{
	return atomic_load(&e->damage.changes);
}

/* ---- Corrupt ranges -------------------------------------------------------------------------- */

void damage_set_corrupt(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	struct damage_table *table = &segment_engine(segment)->damage;

	/* A read that races with a removal misses the files, which is no damage. */
	segment_lock(segment);
	mutex_lock(&table->lock);
	const bool added = !segment_is_removed(segment) &&
			   damage_file_add_corrupt(
				   &table->file, &(struct segment_range){segment->uuid, from, to});
	if (added)
		changed_locked(table);
	mutex_unlock(&table->lock);
	segment_unlock(segment);
	if (added)
		background_dirty(segment_engine(segment));
}

void damage_set_intact(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	struct damage_table *table = &segment_engine(segment)->damage;
	const struct segment_range range = {segment->uuid, from, to};

	if (!damage_find(segment, ENGINE_DAMAGE_CORRUPT, from, to, nullptr))
		return;
	mutex_lock(&table->lock);
	if (segment_ranges_remove(&table->file.corrupt, &range) == 0)
		changed_locked(table);
	mutex_unlock(&table->lock);
	background_dirty(segment_engine(segment));
}

/* ---- Lost ranges ----------------------------------------------------------------------------- */

static bool would_drop_ranges(const struct engine_segment *segment)
{
	return segment_is_removed(segment) && segment->registered && !segment->ranges_passed_on;
}

/* Holds SAVING: keeps the deletion of an earlier segment with this UUID from dropping the ranges. */
static void pass_on_ranges(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *old;

	while ((old = segment_find_and_lock(e, uuid, would_drop_ranges))) {
		old->ranges_passed_on = true;
		segment_unlock(old);
	}
}

int engine_damage_lose(struct engine *e, const struct segment_ranges *ranges, struct reterr *err)
{
	struct damage_table *table = &e->damage;
	bool known = true;
	int r = 0;

	if (ranges->count == 0)
		return 0;
	mutex_lock(&table->saving);
	for (size_t i = 0; i < ranges->count; i++) {
		pass_on_ranges(e, &ranges->items[i].segment);
		known &= segment_ranges_cover(&table->file.lost, &ranges->items[i]);
	}
	if (!known) {
		mutex_lock(&table->lock);
		r = damage_file_lose(&table->file, ranges, err);
		changed_locked(table);
		mutex_unlock(&table->lock);
	}
	if (r == 0)
		r = save(e, err);
	mutex_unlock(&table->saving);
	return r;
}

/* Holds SAVING. */
static int drop_ranges(struct engine *e, const struct uuid *uuid, struct reterr *err)
{
	struct damage_table *table = &e->damage;
	const struct segment_range all = {*uuid, 0, UINT64_MAX};

	if (engine_damage_find(e, ENGINE_DAMAGE_ANY, &all, nullptr)) {
		mutex_lock(&table->lock);
		/* No range is split, so neither call can fail. */
		(void)segment_ranges_remove(&table->file.lost, &all);
		(void)segment_ranges_remove(&table->file.corrupt, &all);
		changed_locked(table);
		mutex_unlock(&table->lock);
	}
	return save(e, err);
}

int damage_drop(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	mutex_lock(&e->damage.saving);
	const int r = segment->ranges_passed_on ? 0 : drop_ranges(e, &segment->uuid, nullptr);
	mutex_unlock(&e->damage.saving);
	return r;
}

int engine_damage_forget(struct engine *e, const struct uuid *segment, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	mutex_lock(&e->damage.saving);
	const int r = engine_segment_find_readable(e, segment)
			      ? reterr_set(err, -EEXIST, "segment %s already exists",
					   uuid_format(segment, text))
			      : drop_ranges(e, segment, err);
	mutex_unlock(&e->damage.saving);
	return r;
}
