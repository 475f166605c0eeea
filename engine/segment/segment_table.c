/* Creation and lookup of segments in memory. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "engine/age.h"
#include "engine/core.h"

/* Iterates over the segments with UUID, from AFTER = nullptr. Removed ones linger in the table, and a UUID may be reused. */
static struct engine_segment *with_uuid(struct engine *e, const struct uuid *uuid,
					const struct engine_segment *after)
{
	struct hash_link *link = after ? hash_table_find_next(&after->by_uuid)
				       : hash_table_find(&e->table.by_uuid, uuid, sizeof(*uuid));
	return HASH_ENTRY(link, struct engine_segment, by_uuid);
}

static struct engine_segment *find_locked(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *newest = nullptr;
	for (struct engine_segment *s = nullptr; (s = with_uuid(e, uuid, s));)
		if (!newest || engine_segment_number(s) > engine_segment_number(newest))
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

static struct engine_segment *segment_new(struct engine *e, const struct uuid *uuid,
					  uint32_t number, enum engine_class class)
{
	struct engine_segment *segment = slot_new(e, number);
	if (!segment)
		return nullptr;
	segment->uuid = *uuid;
	segment->node = e->superblock.node;
	segment->class = class;
	segment->loaded = LOADED_FRAMES;
	segment->state = SEGMENT_NEW;
	segment->usage.state = USAGE_COUNTED;
	return segment;
}

static void segment_done(struct engine_segment *segment)
{
	for (size_t i = 0; i < segment->part_count; i++)
		part_unref(segment->parts[i]);
	free(segment->parts);
}

void segment_table_init(struct segment_table *table)
{
	mutex_init(&table->lock, "engine.segment_table");
}

void segment_table_done(struct engine *e)
{
	for (struct engine_segment *segment = slot_next(e, SLOTS_USED, 0); segment;
	     segment = slot_next(e, SLOTS_USED, engine_segment_number(segment)))
		segment_done(segment);
	hash_table_done(&e->table.by_uuid);
	hash_table_done(&e->table.remnants);
	hash_table_done(&e->table.compacted);
	mutex_done(&e->table.lock);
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
		number = atomic_load(&e->table.number_last) + 1;
	if (number > ENGINE_NUMBER_MAX)
		return -EMFILE;

	segment = segment_new(e, uuid, number, class);
	if (!segment)
		return -ENOMEM;
	hash_table_insert(&e->table.by_uuid, &segment->by_uuid, &segment->uuid, sizeof(*uuid));
	if (uuid_is_remnant(uuid)) {
		segment->origin_key = remnant_key(uuid);
		hash_table_insert(&e->table.remnants, &segment->by_origin, &segment->origin_key,
				  sizeof(segment->origin_key));
	}
	slot_publish(segment);
	if (number > atomic_load(&e->table.number_last))
		atomic_store(&e->table.number_last, number);
	segment_lock(segment);
	change_log_note(segment);
	segment_unlock(segment);
	*ret = segment;
	return 0;
}

int segment_add(struct engine *e, const struct uuid *uuid, uint32_t number, enum engine_class class,
		struct engine_segment **ret)
{
	mutex_lock(&e->table.lock);
	int r = add_locked(e, uuid, number, class, ret);
	mutex_unlock(&e->table.lock);
	return r;
}

int segment_set_absent(struct engine_segment *segment, enum segment_origin origin, uint64_t length)
{
	struct part *part;
	int r = part_new_absent(length, &part);
	if (r < 0)
		return r;
	r = segment_push_part(segment, part);
	if (r < 0) {
		part_unref(part);
		return r;
	}
	segment->origin = origin;
	segment->length = segment->durable = segment->sealed = segment->remote = length;
	segment->frames_end = length; /* assumed, to avoid a fetch */
	segment->loaded = LOADED_PARTS;
	segment_enter(segment, SEGMENT_SEALED);
	return 0;
}

int segment_add_inherited(struct engine *e, const struct engine_inherited *inherited,
			  uint64_t now_ns, struct engine_segment **ret)
{
	struct engine_segment *segment;

	mutex_lock(&e->table.lock);
	int r = add_locked(e, &inherited->uuid, 0, inherited->class, &segment);
	if (r == 0) {
		segment_lock(segment);
		segment->node = inherited->node;
		segment->epoch = inherited->epoch;
		segment->flags = inherited->fileless ? CATALOGUE_FILELESS : 0;
		segment->created_ns = inherited->created_ns ? inherited->created_ns : now_ns;
		segment->modified_ns = inherited->modified_ns ? inherited->modified_ns : now_ns;
		r = segment_set_absent(segment, ORIGIN_INHERITED, inherited->length);
		if (r < 0)
			segment_enter(segment, SEGMENT_REMOVED);
		segment_unlock(segment);
		*ret = segment;
	}
	mutex_unlock(&e->table.lock);
	return r;
}

/* ---- Removed segments ----------------------------------------------------------------------- */

void engine_free_removed(struct engine *e)
{
	mutex_lock(&e->table.lock);
	e->table.frees_removed = true;
	mutex_unlock(&e->table.lock);
}

static void push_discarded(struct segment_table *table, struct engine_segment *segment)
{
	if (table->discarded_count++ == 0)
		table->discarded_first = segment;
	else
		table->discarded_last->discarded_next = segment;
	table->discarded_last = segment;
}

/* A segment that is still in use goes to the end of the queue. */
static void free_oldest_discarded(struct segment_table *table)
{
	struct engine_segment *segment = table->discarded_first;

	table->discarded_first = segment->discarded_next;
	table->discarded_count--;
	segment_lock(segment);
	const bool idle = slot_is_idle(segment);
	segment_unlock(segment);
	if (!idle) {
		push_discarded(table, segment);
		return;
	}
	if (!engine_class_is_tree(segment->class))
		atomic_store(&table->forgot_uuids, true);
	hash_table_remove(&table->by_uuid, &segment->by_uuid);
	if (uuid_is_remnant(&segment->uuid))
		hash_table_remove(&table->remnants, &segment->by_origin);
	slot_free(segment);
}

void segment_discard(struct engine_segment *segment)
{
	struct segment_table *table = &segment_engine(segment)->table;

	mutex_lock(&table->lock);
	if (table->frees_removed && !compacted_of(segment))
		push_discarded(table, segment);
	/* Two for one, so that the queue shrinks again. */
	for (int i = 0; i < 2 && table->discarded_count > DISCARDED_KEPT; i++)
		free_oldest_discarded(table);
	mutex_unlock(&table->lock);
}

/* ---- Segments with unsealed parts ----------------------------------------------------------- */

void segment_list_open(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	mutex_lock(&e->table.lock);
	if (!segment->open_prev && e->table.open_list != segment) {
		segment->open_next = e->table.open_list;
		if (e->table.open_list)
			e->table.open_list->open_prev = segment;
		e->table.open_list = segment;
		e->table.open_count++;
	}
	mutex_unlock(&e->table.lock);
}

void segment_unlist_open(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	mutex_lock(&e->table.lock);
	if (segment->open_prev || e->table.open_list == segment) {
		if (segment->open_prev)
			segment->open_prev->open_next = segment->open_next;
		else
			e->table.open_list = segment->open_next;
		if (segment->open_next)
			segment->open_next->open_prev = segment->open_prev;
		segment->open_prev = nullptr;
		e->table.open_count--;
	}
	mutex_unlock(&e->table.lock);
}

unsigned segment_open_count(struct engine *e)
{
	mutex_lock(&e->table.lock);
	const unsigned count = e->table.open_count;
	mutex_unlock(&e->table.lock);
	return count;
}

void segment_each_open(struct engine *e, segment_visit_fn *visit, void *arg)
{
	mutex_lock(&e->table.lock);
	for (struct engine_segment *s = e->table.open_list; s; s = s->open_next) {
		segment_lock(s);
		visit(arg, s);
		segment_unlock(s);
	}
	mutex_unlock(&e->table.lock);
}

size_t segment_open_list(struct engine *e, struct engine_segment ***ret)
{
	size_t n = 0;

	mutex_lock(&e->table.lock);
	struct engine_segment **list =
		malloc((e->table.open_count + 1) * sizeof(struct engine_segment *));
	for (struct engine_segment *s = e->table.open_list; s && list; s = s->open_next)
		list[n++] = s;
	mutex_unlock(&e->table.lock);
	*ret = list;
	return n;
}

/* ---- Compacted segments (engine/compact.h) -------------------------------------------------- */

/* Like with_uuid(), for the remnants of ORIGIN. */
static struct engine_segment *with_origin(struct engine *e, const struct uuid *origin,
					  const struct engine_segment *after)
{
	if (e->table.remnants.count == 0)
		return nullptr;
	const uint64_t key = remnant_key_of_origin(origin);
	struct hash_link *link = after ? hash_table_find_next(&after->by_origin)
				       : hash_table_find(&e->table.remnants, &key, sizeof(key));
	return HASH_ENTRY(link, struct engine_segment, by_origin);
}

static bool has_remnants_locked(struct engine *e, const struct uuid *origin, bool retired)
{
	for (struct engine_segment *s = nullptr; (s = with_origin(e, origin, s));)
		if (retired ? is_readable(s) : is_visible(s))
			return true;
	return false;
}

bool engine_has_remnants(struct engine *e, const struct uuid *origin)
{
	mutex_lock(&e->table.lock);
	const bool has = has_remnants_locked(e, origin, false);
	mutex_unlock(&e->table.lock);
	return has;
}

/* nullptr if UUID has no remnants, or if memory or numbers have run out. */
static struct engine_segment *compacted_locked(struct engine *e, const struct uuid *uuid,
					       bool retired)
{
	if (!has_remnants_locked(e, uuid, retired))
		return nullptr;
	struct hash_link *link = hash_table_find(&e->table.compacted, uuid, sizeof(*uuid));
	if (link)
		return HASH_ENTRY(link, struct engine_segment, by_uuid);
	const uint32_t number = atomic_load(&e->table.number_last) + 1;
	struct engine_segment *segment = number <= ENGINE_NUMBER_MAX ? slot_new(e, number)
								     : nullptr;
	if (!segment)
		return nullptr;
	segment->uuid = *uuid;
	atomic_store(&segment->compacted, segment);
	hash_table_insert(&e->table.compacted, &segment->by_uuid, &segment->uuid, sizeof(*uuid));
	slot_publish(segment);
	atomic_store(&e->table.number_last, number);
	return segment;
}

void segment_forward(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);

	mutex_lock(&e->table.lock);
	atomic_store(&segment->compacted, compacted_locked(e, &segment->uuid, false));
	mutex_unlock(&e->table.lock);
}

static int add_holder(struct engine_holders *holders, struct engine_segment *segment, bool retired)
{
	if (!(retired ? is_readable(segment) : is_visible(segment)))
		return 0;
	const int r = array_reserve((void *)&holders->items, &holders->capacity, holders->count + 1,
				    sizeof(struct engine_segment *));
	if (r < 0)
		return r;
	size_t at = holders->count++;
	for (; at > 0 &&
	       engine_segment_number(holders->items[at - 1]) > engine_segment_number(segment);
	     at--)
		holders->items[at] = holders->items[at - 1];
	holders->items[at] = segment;
	return 0;
}

int engine_holders(struct engine *e, const struct uuid *origin, bool retired,
		   struct engine_holders *ret)
{
	int r = 0;

	mutex_lock(&e->table.lock);
	for (struct engine_segment *s = nullptr; r == 0 && (s = with_uuid(e, origin, s));)
		r = add_holder(ret, s, retired);
	for (struct engine_segment *s = nullptr; r == 0 && (s = with_origin(e, origin, s));)
		r = add_holder(ret, s, retired);
	mutex_unlock(&e->table.lock);
	return r;
}

void engine_holders_done(struct engine_holders *holders)
{
	free((void *)holders->items);
	*holders = (struct engine_holders){};
}

struct engine_segment *engine_segment_find_atoms(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find(e, uuid);

	if (segment || !reads_retired(e))
		return segment;
	mutex_lock(&e->table.lock);
	segment = compacted_locked(e, uuid, true);
	mutex_unlock(&e->table.lock);
	return segment ? segment : engine_segment_find_readable(e, uuid);
}

static struct engine_segment *follow(struct engine *e, uint32_t number, bool retired)
{
	struct engine_segment *segment = slot_at(e, number);

	if (!segment || engine_is_compacted(segment) || is_visible(segment))
		return segment;
	mutex_lock(&e->table.lock);
	struct engine_segment *compacted = compacted_locked(e, &segment->uuid, retired);
	mutex_unlock(&e->table.lock);
	return !compacted && retired && is_readable(segment) ? segment : compacted;
}

struct engine_segment *engine_segment_follow(struct engine *e, uint32_t number)
{
	return follow(e, number, false);
}

struct engine_segment *engine_segment_follow_atoms(struct engine *e, uint32_t number)
{
	return follow(e, number, reads_retired(e));
}

/* ---- Lookup --------------------------------------------------------------------------------- */

struct engine_segment *engine_segment_find(struct engine *e, const struct uuid *uuid)
{
	mutex_lock(&e->table.lock);
	struct engine_segment *segment = compacted_locked(e, uuid, false);
	if (!segment) {
		segment = find_locked(e, uuid);
		segment = segment && is_visible(segment) ? segment : nullptr;
	}
	mutex_unlock(&e->table.lock);
	return segment;
}

struct engine_segment *engine_segment_find_stored(struct engine *e, const struct uuid *uuid)
{
	mutex_lock(&e->table.lock);
	struct engine_segment *segment = find_locked(e, uuid);
	mutex_unlock(&e->table.lock);
	return segment && is_visible(segment) ? segment : nullptr;
}

struct engine_segment *engine_segment_find_readable(struct engine *e, const struct uuid *uuid)
{
	struct engine_segment *oldest = nullptr;

	/* A successor with the same UUID is empty for as long as the retired segment exists. */
	mutex_lock(&e->table.lock);
	for (struct engine_segment *s = nullptr; (s = with_uuid(e, uuid, s));)
		if ((!oldest || engine_segment_number(s) < engine_segment_number(oldest)) &&
		    is_readable(s))
			oldest = s;
	mutex_unlock(&e->table.lock);
	return oldest;
}

bool segment_is_known(struct engine *e, const struct uuid *uuid)
{
	mutex_lock(&e->table.lock);
	bool known = find_locked(e, uuid) != nullptr;
	mutex_unlock(&e->table.lock);
	return known;
}

struct engine_segment *engine_segment_at(struct engine *e, uint32_t number)
{
	struct engine_segment *segment = slot_at(e, number);
	return segment && (engine_is_compacted(segment) || is_visible(segment)) ? segment : nullptr;
}

struct engine_segment *segment_next_readable(struct engine *e, uint32_t after)
{
	return slot_next(e, SLOTS_READABLE, after);
}

struct engine_segment *engine_segment_next(struct engine *e, uint32_t after)
{
	struct engine_segment *segment = segment_next_readable(e, after);

	while (segment && atomic_load(&segment->retired))
		segment = segment_next_readable(e, engine_segment_number(segment));
	return segment;
}

uint32_t engine_number_last(const struct engine *e)
{
	return atomic_load(&e->table.number_last);
}

void engine_skip_numbers(struct engine *e, uint32_t last)
{
	mutex_lock(&e->table.lock);
	if (last > atomic_load(&e->table.number_last))
		atomic_store(&e->table.number_last, last);
	mutex_unlock(&e->table.lock);
}

struct engine_segment *segment_find_and_lock(struct engine *e, const struct uuid *uuid,
					     bool (*matches)(const struct engine_segment *))
{
	struct engine_segment *s;

	mutex_lock(&e->table.lock);
	for (s = nullptr; (s = with_uuid(e, uuid, s));) {
		segment_lock(s);
		if (matches(s))
			break;
		segment_unlock(s);
	}
	mutex_unlock(&e->table.lock);
	return s;
}

bool segment_uuid_is_reused(struct engine_segment *segment)
{
	struct engine *e = segment_engine(segment);
	bool found = false;

	mutex_lock(&e->table.lock);
	for (struct engine_segment *s = nullptr; !found && (s = with_uuid(e, &segment->uuid, s));)
		found = s != segment;
	mutex_unlock(&e->table.lock);
	return found;
}
