/* The node ids under which regular files are open, and which of them are revoked. */
#include "fs/core/node/revoked.h"

#include <errno.h>
#include <stdlib.h>

#include "fs/core/node/node.h"

struct open_id {
	struct hash_link link;
	uint64_t first, id; /* FIRST is the key */
	size_t opens;
	bool is_revoked;
};

static uint64_t first_id(uint64_t id)
{
	return id & ~NODE_INCARNATION_MASK;
}

void revoked_init(struct revoked *revoked, bool per_file)
{
	*revoked = (struct revoked){.per_file = per_file};
	mutex_init(&revoked->lock, "fs.revoked");
}

void revoked_done(struct revoked *revoked)
{
	hash_table_free_all(&revoked->ids, offsetof(struct open_id, link));
	mutex_done(&revoked->lock);
}

/* Returns the entry of ID if IS_REVOKED, or else the valid entry of its file. Requires the lock. */
static struct open_id *find(const struct revoked *revoked, uint64_t id, bool is_revoked)
{
	const uint64_t first = first_id(id);

	mutex_assert_held(&revoked->lock);
	for (struct hash_link *at = hash_table_find(&revoked->ids, &first, sizeof(first)); at;
	     at = hash_table_find_next(at)) {
		struct open_id *open = HASH_ENTRY(at, struct open_id, link);
		if (open->is_revoked == is_revoked && (!is_revoked || open->id == id))
			return open;
	}
	return nullptr;
}

uint64_t revoked_current_id(struct revoked *revoked, uint64_t id)
{
	if (!revoked->per_file)
		return first_id(id) | revoked->incarnation;
	mutex_lock(&revoked->lock);
	const struct open_id *open = find(revoked, id, false);
	id = open ? open->id : first_id(id);
	while (find(revoked, id, true) && (id & NODE_INCARNATION_MASK) != NODE_INCARNATION_MASK)
		id += NODE_INCARNATION_ONE;
	mutex_unlock(&revoked->lock);
	return id;
}

bool revoked_has(struct revoked *revoked, uint64_t id)
{
	if (!revoked->per_file)
		return (id & NODE_INCARNATION_MASK) != revoked->incarnation;
	mutex_lock(&revoked->lock);
	const bool has = find(revoked, id, true) != nullptr;
	mutex_unlock(&revoked->lock);
	return has;
}

int revoked_open(struct revoked *revoked, uint64_t id, struct open_id **ret)
{
	*ret = nullptr;
	if (!revoked->per_file || node_kind(id) != NODE_TREE)
		return 0;
	if (id != first_id(id))
		atomic_store(&revoked->has_aliases, true);
	mutex_lock(&revoked->lock);
	struct open_id *open = find(revoked, id, false);
	if (!open && (open = malloc(sizeof(*open)))) {
		*open = (struct open_id){.first = first_id(id), .id = id};
		hash_table_insert(&revoked->ids, &open->link, &open->first, sizeof(open->first));
	}
	const int r = !open ? -ENOMEM : open->id != id ? -ESTALE : 0;
	if (r == 0) {
		open->opens++;
		*ret = open;
	}
	mutex_unlock(&revoked->lock);
	return r;
}

void revoked_close(struct revoked *revoked, struct open_id *open)
{
	if (!open)
		return;
	mutex_lock(&revoked->lock);
	if (--open->opens == 0) {
		hash_table_remove(&revoked->ids, &open->link);
		free(open);
	}
	mutex_unlock(&revoked->lock);
}

void revoked_add(struct open_id *open)
{
	if (open)
		open->is_revoked = true;
}

void revoked_add_all(struct revoked *revoked)
{
	revoked->incarnation = (revoked->incarnation + NODE_INCARNATION_ONE) &
			       NODE_INCARNATION_MASK;
}
