/* The memtable: an insert-only B+tree whose nodes and values are allocated from an arena. */
#include "tree/lsm/memtable.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/invariant.h"
#include "tree/lsm/block_summary.h"

constexpr int NODE_ENTRIES = 40;
constexpr int BLOCK_SIZE = 1 << 20;
constexpr int HEIGHT_MAX = 16;

struct entry {
	struct version_key position;
	uint8_t *value;
	uint16_t size, capacity;
	bool tombstone;
};

struct memtable_leaf {
	unsigned count;
	struct memtable_leaf *next;
	struct leaf_summary {
		uint64_t newest;                 /* sequence number */
		uint64_t target_min, target_max; /* enclose each item_target() */
	} summary;
	struct entry entries[NODE_ENTRIES];
};

/* FIRST[i] is the smallest key under CHILDREN[i]. FIRST[0] is treated as minus infinity. */
struct inner {
	unsigned count;
	struct version_key first[NODE_ENTRIES];
	void *children[NODE_ENTRIES];
};

struct memtable {
	void *root;
	unsigned height; /* of inner nodes above the leaves */
	uint8_t **blocks;
	size_t block_count, block_capacity;
	size_t block_now, used; /* the next allocation; later blocks are empty */
	size_t size;
	uint64_t last_seq;
	atomic_uint users;
	atomic_uint_least64_t shared_seq; /* versions up to it are never overwritten */
};

/* ---- Memory --------------------------------------------------------------------------------- */

static int add_block(struct memtable *table)
{
	if (array_reserve(&table->blocks, &table->block_capacity, table->block_count + 1,
			  sizeof(uint8_t *)) < 0)
		return -ENOMEM;
	uint8_t *block = malloc(BLOCK_SIZE);
	if (!block)
		return -ENOMEM;
	table->blocks[table->block_count++] = block;
	return 0;
}

int memtable_reserve(struct memtable *table, size_t count, size_t size)
{
	/* At worst each item splits a leaf and its ancestors, and each block ends in a gap. */
	size_t per_item = sizeof(struct memtable_leaf) + (table->height + 1) * sizeof(struct inner);
	size_t wanted = count * (per_item + 8) + size;
	wanted += (wanted / BLOCK_SIZE + 1) * (ITEM_VALUE_MAX + 8);

	while ((table->block_count - table->block_now) * (size_t)BLOCK_SIZE - table->used <
	       wanted) {
		int r = add_block(table);
		if (r < 0)
			return r;
	}
	return 0;
}

static void *allocate(struct memtable *table, size_t size)
{
	size = (size + 7) & ~(size_t)7;
	if (table->used + size > BLOCK_SIZE) {
		table->block_now++;
		table->used = 0;
	}
	invariant(table->block_now < table->block_count);
	void *memory = table->blocks[table->block_now] + table->used;
	table->used += size;
	table->size += size;
	return memory;
}

static struct memtable_leaf *leaf_new(struct memtable *table)
{
	struct memtable_leaf *leaf = allocate(table, sizeof(*leaf));
	leaf->count = 0;
	leaf->next = nullptr;
	leaf->summary = (struct leaf_summary){.target_min = UINT64_MAX};
	return leaf;
}

int memtable_new(struct memtable **ret)
{
	struct memtable *table = calloc(1, sizeof(*table));
	if (!table)
		return -ENOMEM;
	atomic_init(&table->users, 1);
	if (add_block(table) < 0) {
		memtable_free(table);
		return -ENOMEM;
	}
	table->root = leaf_new(table);
	*ret = table;
	return 0;
}

struct memtable *memtable_share(struct memtable *table)
{
	atomic_store(&table->shared_seq, table->last_seq);
	atomic_fetch_add(&table->users, 1);
	return table;
}

void memtable_free(struct memtable *table)
{
	if (!table || atomic_fetch_sub(&table->users, 1) > 1)
		return;
	for (size_t i = 0; i < table->block_count; i++)
		free(table->blocks[i]);
	free(table->blocks);
	free(table);
}

unsigned memtable_users(const struct memtable *table)
{
	return atomic_load(&table->users);
}

uint64_t memtable_last_seq(const struct memtable *table)
{
	return table->last_seq;
}

size_t memtable_size(const struct memtable *table)
{
	return table->size;
}

/* ---- Search --------------------------------------------------------------------------------- */

/* Returns the first entry at or after POSITION. */
static unsigned leaf_search(const struct memtable_leaf *leaf, const struct version_key *position)
{
	unsigned low = 0, high = leaf->count;
	while (low < high) {
		unsigned middle = (low + high) / 2;
		if (version_key_compare(&leaf->entries[middle].position, position) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Returns the child whose range contains POSITION. */
static unsigned inner_search(const struct inner *inner, const struct version_key *position)
{
	unsigned low = 1, high = inner->count;
	while (low < high) {
		unsigned middle = (low + high) / 2;
		if (version_key_compare(&inner->first[middle], position) <= 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low - 1;
}

static void seek(const struct memtable *table, const struct version_key *position,
		 struct memtable_cursor *ret)
{
	const void *node = table->root;
	for (unsigned height = table->height; height > 0; height--) {
		const struct inner *inner = node;
		node = inner->children[inner_search(inner, position)];
	}
	ret->leaf = node;
	ret->at = leaf_search(ret->leaf, position);
}

static const struct entry *entry_at(struct memtable_cursor *cursor)
{
	while (cursor->leaf && cursor->at == cursor->leaf->count) {
		cursor->leaf = cursor->leaf->next;
		cursor->at = 0;
	}
	return cursor->leaf ? &cursor->leaf->entries[cursor->at] : nullptr;
}

void memtable_seek(const struct memtable *table, struct key key, struct memtable_cursor *ret)
{
	seek(table, &(struct version_key){.key = key, .seq = UINT64_MAX}, ret);
}

static void version_of(const struct entry *entry, struct version *ret)
{
	static const uint8_t no_value[1]; /* pointer arithmetic on nullptr would be undefined */

	*ret = (struct version){
		.item = {.key = entry->position.key,
			 .tombstone = entry->tombstone,
			 .value = {.data = entry->size ? entry->value : no_value,
				   .size = entry->size}},
		.seq = entry->position.seq,
	};
}

bool memtable_next(struct memtable_cursor *cursor, struct version *ret)
{
	const struct entry *entry = entry_at(cursor);
	if (!entry)
		return false;
	version_of(entry, ret);
	cursor->at++;
	return true;
}

static bool summary_admits(const struct leaf_summary *summary, const struct selection *selection)
{
	if (summary->newest <= selection->after)
		return false;
	if (!selection->inodes)
		return true;
	const size_t at = array_lower_bound(selection->inodes, selection->inode_count,
					    sizeof(uint64_t), &summary->target_min, compare_u64);
	return at < selection->inode_count && selection->inodes[at] <= summary->target_max;
}

void memtable_skip(struct memtable_cursor *cursor, const struct selection *selection)
{
	const struct entry *entry;

	while ((entry = entry_at(cursor)) && key_compare(entry->position.key, selection->to) <= 0 &&
	       !summary_admits(&cursor->leaf->summary, selection))
		cursor->at = cursor->leaf->count;
}

bool memtable_get(const struct memtable *table, struct key key, uint64_t at, struct version *ret)
{
	struct memtable_cursor cursor;
	seek(table, &(struct version_key){.key = key, .seq = at}, &cursor);
	const struct entry *entry = entry_at(&cursor);
	if (!entry || key_compare(entry->position.key, key) != 0)
		return false;
	version_of(entry, ret);
	return true;
}

/* ---- Insertion ------------------------------------------------------------------------------- */

/* Where to split a full node: in the middle, or near the end for ascending inserts. */
static unsigned cut_of(unsigned at)
{
	return at == NODE_ENTRIES ? NODE_ENTRIES - 2 : NODE_ENTRIES / 2;
}

static void summary_add(struct leaf_summary *summary, const struct entry *entry)
{
	struct version version;

	version_of(entry, &version);
	const uint64_t target = item_target(&version.item);
	summary->newest = max_u64(summary->newest, version.seq);
	summary->target_min = target ? min_u64(summary->target_min, target) : summary->target_min;
	summary->target_max = max_u64(summary->target_max, target);
}

/* Moves the upper part of LEAF to a new leaf. */
static struct memtable_leaf *leaf_split(struct memtable *table, struct memtable_leaf *leaf,
					unsigned cut)
{
	struct memtable_leaf *right = leaf_new(table);
	leaf->summary = right->summary;
	for (unsigned i = 0; i < leaf->count; i++)
		summary_add(i < cut ? &leaf->summary : &right->summary, &leaf->entries[i]);
	right->count = leaf->count - cut;
	memcpy(right->entries, leaf->entries + cut, right->count * sizeof(struct entry));
	leaf->count = cut;
	right->next = leaf->next;
	leaf->next = right;
	return right;
}

/* Returns the new right sibling if LEAF was split, or nullptr. */
static struct memtable_leaf *leaf_insert(struct memtable *table, struct memtable_leaf *leaf,
					 const struct entry *entry)
{
	struct memtable_leaf *right = nullptr;
	unsigned at = leaf_search(leaf, &entry->position);

	if (leaf->count == NODE_ENTRIES) {
		unsigned cut = cut_of(at);
		right = leaf_split(table, leaf, cut);
		if (at > cut) {
			leaf = right;
			at -= cut;
		}
	}
	memmove(&leaf->entries[at + 1], &leaf->entries[at],
		(leaf->count - at) * sizeof(struct entry));
	leaf->entries[at] = *entry;
	summary_add(&leaf->summary, entry);
	leaf->count++;
	return right;
}

/* Inserts CHILD, whose smallest key is FIRST. Returns the new right sibling after a split. */
static struct inner *inner_insert(struct memtable *table, struct inner *inner, unsigned at,
				  const struct version_key *first, void *child)
{
	struct inner *right = nullptr;

	if (inner->count == NODE_ENTRIES) {
		unsigned cut = cut_of(at);
		right = allocate(table, sizeof(*right));
		right->count = inner->count - cut;
		memcpy(right->first, inner->first + cut, right->count * sizeof(*first));
		memcpy(right->children, inner->children + cut, right->count * sizeof(void *));
		inner->count = cut;
		if (at > cut) {
			inner = right;
			at -= cut;
		}
	}
	memmove(&inner->first[at + 1], &inner->first[at], (inner->count - at) * sizeof(*first));
	memmove(&inner->children[at + 1], &inner->children[at],
		(inner->count - at) * sizeof(void *));
	inner->first[at] = *first;
	inner->children[at] = child;
	inner->count++;
	return right;
}

static void grow_root(struct memtable *table, const struct version_key *first, void *right)
{
	struct inner *root = allocate(table, sizeof(*root));
	root->count = 2;
	root->first[0] = (struct version_key){.seq = UINT64_MAX};
	root->children[0] = table->root;
	root->first[1] = *first;
	root->children[1] = right;
	table->root = root;
	table->height++;
	invariant(table->height <= HEIGHT_MAX);
}

static void insert(struct memtable *table, const struct entry *entry)
{
	struct inner *path[HEIGHT_MAX];
	unsigned taken[HEIGHT_MAX];
	void *node = table->root;

	for (unsigned i = 0; i < table->height; i++) {
		path[i] = node;
		taken[i] = inner_search(path[i], &entry->position);
		node = path[i]->children[taken[i]];
	}
	struct memtable_leaf *leaf = leaf_insert(table, node, entry);
	if (!leaf)
		return;
	struct version_key first = leaf->entries[0].position;
	void *right = leaf;
	for (unsigned i = table->height; i-- > 0;) {
		struct inner *inner = inner_insert(table, path[i], taken[i] + 1, &first, right);
		if (!inner)
			return;
		first = inner->first[0];
		right = inner;
	}
	grow_root(table, &first, right);
}

static void entry_set(struct memtable *table, struct entry *entry, const struct item *item)
{
	entry->tombstone = item->tombstone;
	entry->size = (uint16_t)item->value.size;
	if (entry->size > entry->capacity) {
		entry->value = allocate(table, entry->size);
		entry->capacity = entry->size;
	}
	if (entry->size)
		memcpy(entry->value, item->value.data, entry->size);
}

void memtable_put(struct memtable *table, const struct item *item, uint64_t seq, uint64_t floor)
{
	struct memtable_cursor cursor;

	table->last_seq = seq;
	memtable_seek(table, item->key, &cursor);
	/* The table is writable here; only the cursor's type is const. */
	struct entry *newest = (struct entry *)(uintptr_t)entry_at(&cursor);
	if (newest && key_compare(newest->position.key, item->key) == 0 &&
	    newest->position.seq > floor &&
	    newest->position.seq > atomic_load(&table->shared_seq)) {
		entry_set(table, newest, item);
		summary_add(&((struct memtable_leaf *)(uintptr_t)cursor.leaf)->summary, newest);
		return;
	}
	struct entry entry = {.position = {.key = item->key, .seq = seq}};
	entry_set(table, &entry, item);
	insert(table, &entry);
}
