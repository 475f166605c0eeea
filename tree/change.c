/* Changes: what becomes true at once, is appended to the log and then put into the table of items. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "base/mutation.h"
#include "tree/core.h"

/* ---- Building ------------------------------------------------------------------------------- */

void change_start(struct tree *tree, struct change *ret)
{
	*ret = (struct change){
		.tree = tree,
		.items = {.max = CHANGE_SIZE_MAX},
		.data = {.max = CHANGE_SIZE_MAX},
		.seq = tree->seq + 1,
		.needed = tree->data_needed,
	};
}

int change_begin(struct tree *tree, struct change *ret)
{
	int r = tree->read_only ? -EROFS : engine_check_writable(tree->engine, NULL);
	if (r < 0)
		return r;
	(void)pthread_mutex_lock(&tree->change_lock);
	change_start(tree, ret);
	return 0;
}

static int add_item(struct change *change, const struct item *item)
{
	if (change->count - change->names == CHANGE_ITEMS_MAX ||
	    change->items.size + change->data.size + item->value.size + ITEM_HEADER_SIZE >
		    CHANGE_SIZE_MAX - CHANGE_HEADER_SIZE)
		return -EFBIG;
	change->count++;
	return item_append(&change->items, item);
}

int change_drop(struct change *change, struct key key)
{
	return add_item(change, &(struct item){.key = key, .gone = true});
}

/* What the change itself has put for KEY. */
static bool own_item(const struct change *change, struct key key, struct item *ret)
{
	struct slice rest = {.data = change->items.data, .size = change->items.size};
	struct item item;
	bool any = false;

	while (rest.size > 0) {
		int r = item_take(&rest, &item);
		invariant(r == 0); /* we have written it */
		if (key_compare(item.key, key) == 0) {
			*ret = item;
			any = true;
		}
	}
	return any;
}

/* SEGMENT, to which an item points up to the byte END, has its number in the log. */
static int name_segment(struct change *change, struct tree_segment *segment, uint64_t end)
{
	uint8_t value[sizeof(segment->uuid.bytes) + 1];
	struct item item = {.key = key_of(ITEM_SEGMENT, 0, segment->number),
			    .value = {.data = value, .size = sizeof(value)}};
	struct item there;

	if (segment == change->tree->data && end > change->needed)
		change->needed = end;
	if (segment->named || own_item(change, item.key, &there) ||
	    (mutated(MUTATE_TREE_VICTIM_UNNAMED) && segment->victim))
		return 0;
	memcpy(value, segment->uuid.bytes, sizeof(segment->uuid.bytes));
	value[sizeof(segment->uuid.bytes)] = (uint8_t)segment->class;
	int r = add_item(change, &item);
	change->names += r == 0;
	return r;
}

/* Also what a map only keeps must be named: the run that is being written may have moved it, and then names it no more. */
int change_put(struct change *change, struct key key, const void *value, size_t size)
{
	const struct item item = {.key = key, .value = {.data = value, .size = size}};
	struct map map;
	int r = 0;

	invariant(size <= ITEM_VALUE_MAX);
	const unsigned count = item_map(&item, &map) ? map.count : 0;
	for (unsigned i = 0; r == 0 && i < count; i++) {
		const struct extent *extent = &map.extents[i];
		struct tree_segment *segment =
			segment_by_number(change->tree, pointer_segment(extent->pointer));
		if (segment) /* else the bytes are in the change itself */
			r = name_segment(change, segment,
					 pointer_offset(extent->pointer) + extent_stored(extent));
	}
	return r < 0 ? r : add_item(change, &item);
}

int change_get(struct change *change, struct key key, struct item_copy *ret)
{
	struct item found;

	if (!own_item(change, key, &found))
		return items_get(change->tree, key, ret);
	if (found.gone)
		return -ENOENT;
	memcpy(ret->bytes, found.value.data, found.value.size);
	ret->value = (struct slice){.data = ret->bytes, .size = found.value.size};
	return 0;
}

int change_inode(struct change *change, uint64_t number, struct inode *ret)
{
	struct item_copy item;
	int r = change_get(change, key_of(ITEM_INODE, number, 0), &item);
	return inode_of(change->tree, number, r, &item, ret);
}

int change_put_inode(struct change *change, uint64_t number, const struct inode *inode)
{
	uint8_t value[INODE_SIZE_MAX];
	size_t size = inode_store(inode, value);
	return change_put(change, key_of(ITEM_INODE, number, 0), value, size);
}

int change_put_map(struct change *change, uint64_t number, struct inode *inode, uint64_t chunk,
		   uint64_t stored_before, const struct map *map)
{
	const struct key key = key_of(ITEM_MAP, number, chunk);
	uint8_t value[MAP_SIZE_MAX];

	inode->stored = inode->stored - stored_before + map_stored(map);
	if (chunk == 0) {
		inode->map = *map;
		return 0;
	}
	if (map->count == 0)
		return stored_before ? change_drop(change, key) : 0;
	return change_put(change, key, value, map_store(map, value));
}

int change_embed(struct change *change, const void *data, size_t size, uint64_t *ret)
{
	if (change->items.size + change->data.size + size > CHANGE_SIZE_MAX - CHANGE_HEADER_SIZE)
		return -EFBIG;
	*ret = pointer_make(0, ENGINE_FRAME_HEADER_SIZE + CHANGE_HEADER_SIZE + change->data.size);
	return buf_append(&change->data, data, size);
}

/* ---- Making it true ------------------------------------------------------------------------- */

/*
 * Pointers into the change itself become absolute, and each segment learns that change SEQ points into it. MAP is that
 * of an item, at its very place in memory.
 */
static void relocate(struct tree *tree, uint8_t *map, size_t size, uint64_t seq, uint64_t self)
{
	for (size_t at = 0; at + EXTENT_SIZE <= size; at += EXTENT_SIZE) {
		uint64_t pointer = load_le64(map + at + 4);
		if (pointer_segment(pointer) == 0) {
			pointer += self;
			store_le64(map + at + 4, pointer);
		}
		struct tree_segment *segment = segment_by_number(tree, pointer_segment(pointer));
		if (segment)
			segment->pointed = seq;
	}
}

/* More than any store has. */
#define SNAPSHOT_BYTES ((uint64_t)1 << 43)

/*
 * Bytes that the inodes of CHANGE have now, and will not have any more. Their items were read a moment ago. A change that brings
 * pages has one inode: those by which it does not grow take the place of others.
 */
static uint64_t let_go(const struct change *change)
{
	struct slice rest = {.data = change->items.data, .size = change->items.size};
	struct item_copy before;
	struct item item;
	uint64_t bytes = 0;

	while (rest.size > 0 && item_take(&rest, &item) == 0) {
		/* Nobody knows what only a snapshot has: a sweep looks. */
		if (item.gone && item.key.object == 0 && key_type(item.key) == ITEM_SNAPSHOT)
			bytes += SNAPSHOT_BYTES;
		if (item.key.object == 0 || key_type(item.key) != ITEM_INODE ||
		    items_get(change->tree, item.key, &before) < 0)
			continue;
		uint64_t had = inode_stored(before.value) + change->brought;
		uint64_t has = item.gone ? 0 : inode_stored(item.value);
		bytes += had > has ? had - has : 0;
	}
	return bytes;
}

int snapshot_note(struct tree *tree, const struct item *item)
{
	uint64_t seq = key_rest(item->key);
	size_t at = 0;

	while (at < tree->snapshot_count && tree->snapshots[at] > seq)
		at++;
	bool there = at < tree->snapshot_count && tree->snapshots[at] == seq;
	if (there == !item->gone)
		return 0;
	if (there) {
		tree->snapshot_count--;
		memmove(&tree->snapshots[at], &tree->snapshots[at + 1],
			(tree->snapshot_count - at) * sizeof(seq));
		return 0;
	}
	uint64_t *snapshots = realloc(tree->snapshots, (tree->snapshot_count + 1) * sizeof(seq));
	if (!snapshots)
		return -ENOMEM;
	memmove(&snapshots[at + 1], &snapshots[at], (tree->snapshot_count - at) * sizeof(seq));
	snapshots[at] = seq;
	tree->snapshots = snapshots;
	tree->snapshot_count++;
	return 0;
}

/* items_lock: a version that a snapshot sees stays beside the new one. */
MUST_CHECK static int put_item(struct tree *tree, const struct item *item, uint64_t seq)
{
	uint64_t floor = tree->snapshot_count ? tree->snapshots[0] : 0;

	memtable_put(tree->items, item, seq, floor);
	return item->key.object == 0 && key_type(item->key) == ITEM_SNAPSHOT
		       ? snapshot_note(tree, item)
		       : 0;
}

int change_apply(struct tree *tree, struct buf *items, uint64_t seq, uint32_t log, uint64_t offset)
{
	struct slice rest = buf_slice(items);
	struct item item;
	size_t count = 0;

	while (rest.size > 0) {
		if (item_take(&rest, &item) < 0)
			return -EBADMSG;
		count++;
		if (item.gone)
			continue;
		uint8_t *value = items->data + (item.value.data - items->data);
		if (key_type(item.key) == ITEM_MAP)
			relocate(tree, value, item.value.size, seq, pointer_make(log, offset));
		else if (key_type(item.key) == ITEM_INODE && item.value.size > INODE_HEADER_SIZE)
			relocate(tree, value + INODE_HEADER_SIZE,
				 item.value.size - INODE_HEADER_SIZE, seq,
				 pointer_make(log, offset));
	}
	(void)pthread_rwlock_wrlock(&tree->items_lock);
	int r = memtable_reserve(tree->items, count, items->size);
	rest = buf_slice(items);
	while (r == 0 && rest.size > 0) {
		r = item_take(&rest, &item);
		if (r == 0)
			r = put_item(tree, &item, seq);
	}
	atomic_store(&tree->items_size, memtable_size(tree->items));
	(void)pthread_rwlock_unlock(&tree->items_lock);
	return r;
}

static int put_aside(const struct change *change)
{
	struct tree *tree = change->tree;
	uint8_t size[4];

	store_le32(size, (uint32_t)change->items.size);
	int r = buf_reserve(&tree->adopted, sizeof(size) + change->items.size);
	if (r == 0)
		r = buf_append(&tree->adopted, size, sizeof(size));
	if (r == 0)
		r = buf_append(&tree->adopted, change->items.data, change->items.size);
	tree->adopted_count += r == 0;
	return r;
}

/* Logged, and then put into the table. Memory for that is there before the log says it. */
static int make_true(struct change *change)
{
	struct tree *tree = change->tree;
	uint64_t offset = 0;

	(void)pthread_rwlock_wrlock(&tree->items_lock);
	int r = memtable_reserve(tree->items, change->count, change->items.size);
	(void)pthread_rwlock_unlock(&tree->items_lock);
	change->let_go = let_go(change);
	if (r == 0)
		r = change->adopts ? put_aside(change) : log_append(tree, change, &offset);
	if (r < 0)
		return r;
	r = change_apply(tree, &change->items, change->seq, tree->log ? tree->log->number : 0,
			 offset);
	invariant(r == 0);
	tree->seq = change->seq;
	tree->data_needed = change->needed;
	return 0;
}

/* Segments that this change was the first to name. */
static void note_segments(struct change *change)
{
	struct slice rest = {.data = change->items.data, .size = change->items.size};
	struct item item;
	while (rest.size > 0 && item_take(&rest, &item) == 0) {
		if (item.key.object == 0 && key_type(item.key) == ITEM_SEGMENT)
			segment_by_number(change->tree, (uint32_t)key_rest(item.key))->named = true;
	}
}

int change_finish(struct change *change, int r)
{
	if (r == 0 && change->count > 0)
		r = make_true(change);
	if (r == 0)
		note_segments(change);
	buf_done(&change->items);
	buf_done(&change->data);
	return r;
}

int change_end(struct change *change, int r)
{
	r = change_finish(change, r);
	(void)pthread_mutex_unlock(&change->tree->change_lock);
	return r;
}
