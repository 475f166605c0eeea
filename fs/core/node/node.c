/* Encoding of node ids, and the reference-counted table of allocated nodes. */
#include "fs/core/node/node.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "base/lock.h"

struct node_table {
	/* Written before the mount only, then read without a lock. */
	struct node *fixed[NODE_FIXED_MAX];

	struct mutex lock;       /* a leaf */
	struct hash_table by_id; /* lock */
	uint64_t next_id;        /* lock */
};

uint64_t node_make(enum node_kind kind, uint32_t number, uint64_t offset)
{
	invariant(kind <= NODE_PIECE && number <= NODE_NUMBER_MAX && offset <= NODE_OFFSET_MAX);
	return (uint64_t)kind << NODE_KIND_SHIFT | (uint64_t)number << NODE_OFFSET_BITS | offset;
}

uint64_t node_of_root(uint64_t seq, bool by_time)
{
	invariant(seq <= NODE_ROOT_SEQ_MAX);
	return (uint64_t)NODE_ROOT << NODE_KIND_SHIFT | seq << 1 | (by_time ? 1 : 0);
}

uint64_t node_root_seq(uint64_t id)
{
	return (id & (((uint64_t)1 << NODE_KIND_SHIFT) - 1)) >> 1;
}

bool node_root_by_time(uint64_t id)
{
	return (id & 1) != 0;
}

int node_table_new(struct node_table **ret)
{
	struct node_table *table = calloc(1, sizeof(*table));
	if (!table)
		return -ENOMEM;
	mutex_init(&table->lock, "fs.node");
	table->next_id = NODE_FIXED_MAX;
	*ret = table;
	return 0;
}

struct node *node_table_next(struct node_table *table, struct node *after)
{
	struct hash_link *at = hash_table_next(&table->by_id, after ? &after->link : nullptr);

	return at ? HASH_ENTRY(at, struct node, link) : nullptr;
}

static void free_nodes(struct node_table *table, bool spares_kept)
{
	for (struct node *node = node_table_next(table, nullptr), *next; node; node = next) {
		next = node_table_next(table, node);
		if (spares_kept && node->is_kept)
			continue;
		hash_table_remove(&table->by_id, &node->link);
		if (node->free)
			node->free(node);
	}
	if (!node_table_next(table, nullptr))
		hash_table_done(&table->by_id);
}

void node_table_clear(struct node_table *table)
{
	memset(table->fixed, 0, sizeof(table->fixed));
	free_nodes(table, true);
}

void node_table_free(struct node_table *table)
{
	if (!table)
		return;
	free_nodes(table, false);
	mutex_done(&table->lock);
	free(table);
}

void node_add_fixed(struct node_table *table, enum node_fixed id, struct node *node,
		    const struct view *view)
{
	invariant(id > 0 && id < NODE_FIXED_MAX && !table->fixed[id]);
	node->id = id;
	node->view = view;
	node->free = nullptr;
	table->fixed[id] = node;
}

int node_add(struct node_table *table, struct node *node, const struct view *view,
	     void (*free_node)(struct node *node))
{
	return node_add_as(table, 0, node, view, free_node);
}

int node_add_as(struct node_table *table, uint64_t id, struct node *node, const struct view *view,
		void (*free_node)(struct node *node))
{
	int r = -ENOSPC;

	mutex_lock(&table->lock);
	if (table->by_id.count < NODE_TABLE_MAX && table->next_id < NODE_CHOSEN_MIN) {
		const bool is_free = id != 0 && !hash_table_find(&table->by_id, &id, sizeof(id));
		node->id = is_free ? id : table->next_id++;
		node->view = view;
		node->is_kept = false;
		node->free = free_node;
		atomic_init(&node->refs, 1);
		hash_table_insert(&table->by_id, &node->link, &node->id, sizeof(node->id));
		r = 0;
	}
	mutex_unlock(&table->lock);
	return r;
}

struct node *node_get(struct node_table *table, uint64_t id)
{
	if (id < NODE_FIXED_MAX)
		return table->fixed[id];

	mutex_lock(&table->lock);
	struct node *node =
		HASH_ENTRY(hash_table_find(&table->by_id, &id, sizeof(id)), struct node, link);
	if (node)
		node_ref(node, 1);
	mutex_unlock(&table->lock);
	return node;
}

struct node *node_get_for_kernel(struct node_table *table, uint64_t id)
{
	struct node *node = node_get(table, id);

	if (!node || !node->ephemeral)
		return node;
	node_unref(table, node, 1);
	return nullptr;
}

void node_ref(struct node *node, uint64_t count)
{
	if (node->id >= NODE_FIXED_MAX)
		atomic_fetch_add(&node->refs, count);
}

void node_unref(struct node_table *table, struct node *node, uint64_t count)
{
	if (node->id < NODE_FIXED_MAX)
		return;

	/* Under the lock, so that node_get() cannot find a node that is being freed. */
	mutex_lock(&table->lock);
	uint64_t before = atomic_fetch_sub(&node->refs, count);
	invariant(before >= count);
	if (before == count)
		hash_table_remove(&table->by_id, &node->link);
	mutex_unlock(&table->lock);
	if (before == count && node->free)
		node->free(node);
}
