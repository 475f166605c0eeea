/*
 * The names in a directory, each an item whose key has the hash of the name.
 *
 * If another name has that number already, the next one that is free is taken. So a search begins at the hash and goes
 * on as long as there are items. When a name goes and the next number is taken, its item therefore stays, with inode 0.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "tree/core.h"

enum { NAME_HEADER_SIZE = 9, HASH_BITS = 55 };

static uint64_t hash_of_name(const struct tree *tree, const char *name, size_t size)
{
	uint8_t keyed[sizeof(uint64_t) + TREE_NAME_MAX];
	store_le64(keyed, atomic_load(&tree->seed));
	memcpy(keyed + sizeof(uint64_t), name, size);
	return hash64_of(keyed, sizeof(uint64_t) + size) & (((uint64_t)1 << HASH_BITS) - 1);
}

static int get(struct tree *tree, struct change *change, struct key key, struct item_copy *ret)
{
	return change ? change_get(change, key, ret) : items_get(tree, key, ret);
}

/* What the item at HASH says. */
static void entry_of(const struct item_copy *item, uint64_t hash, struct name_entry *ret)
{
	*ret = (struct name_entry){
		.hash = hash,
		.inode = load_le64(item->value.data),
		.mode = (uint32_t)item->value.data[8] << 12,
	};
}

int name_find(struct tree *tree, struct change *change, uint64_t directory, const char *name,
	      struct name_entry *ret)
{
	size_t size = strlen(name);
	struct item_copy item;

	if (size > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	for (uint64_t hash = hash_of_name(tree, name, size);; hash++) {
		int r = get(tree, change, key_of(ITEM_NAME, directory, hash), &item);
		if (r < 0)
			return r;
		if (item.value.size < NAME_HEADER_SIZE)
			return -EBADMSG;
		entry_of(&item, hash, ret);
		if (ret->inode != 0 && item.value.size == NAME_HEADER_SIZE + size &&
		    memcmp(item.value.data + NAME_HEADER_SIZE, name, size) == 0)
			return 0;
	}
}

int name_add(struct change *change, uint64_t directory, const char *name, uint64_t inode,
	     uint32_t mode)
{
	uint8_t value[NAME_HEADER_SIZE + TREE_NAME_MAX];
	const struct slice bytes = {.data = (const uint8_t *)name, .size = strlen(name)};
	struct item_copy item;

	if (bytes.size > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	uint64_t hash = hash_of_name(change->tree, name, bytes.size);
	int r;
	while ((r = change_get(change, key_of(ITEM_NAME, directory, hash), &item)) == 0 &&
	       load_le64(item.value.data) != 0)
		hash++;
	if (r < 0 && r != -ENOENT)
		return r;
	store_le64(value, inode);
	value[8] = (uint8_t)((mode & S_IFMT) >> 12);
	memcpy(value + NAME_HEADER_SIZE, bytes.data, bytes.size);
	return change_put(change, key_of(ITEM_NAME, directory, hash), value,
			  NAME_HEADER_SIZE + bytes.size);
}

int name_remove(struct change *change, uint64_t directory, const struct name_entry *found)
{
	static const uint8_t nobody[NAME_HEADER_SIZE];
	struct item_copy next;
	struct key key = key_of(ITEM_NAME, directory, found->hash);

	int r = change_get(change, key_of(ITEM_NAME, directory, found->hash + 1), &next);
	if (r == 0)
		return change_put(change, key, nobody, sizeof(nobody));
	return r == -ENOENT ? change_drop(change, key) : r;
}

/* ---- Listing -------------------------------------------------------------------------------- */

struct listing_names {
	tree_list_fn *fn;
	void *arg;
};

static bool list_one(void *arg, const struct item *item)
{
	const struct listing_names *listing = arg;
	char name[TREE_NAME_MAX + 1];
	size_t size = item->value.size - NAME_HEADER_SIZE;

	if (load_le64(item->value.data) == 0)
		return true;
	memcpy(name, item->value.data + NAME_HEADER_SIZE, size);
	name[size] = '\0';
	return listing->fn(listing->arg, name, load_le64(item->value.data),
			   (uint32_t)item->value.data[8] << 12, key_rest(item->key) + 1);
}

int tree_list(struct tree *tree, uint64_t directory, uint64_t after, tree_list_fn *fn, void *arg)
{
	struct listing_names listing = {.fn = fn, .arg = arg};
	struct inode inode;

	int r = tree_check_names(tree, directory);
	if (r == 0)
		r = items_inode(tree, directory, &inode);
	if (r < 0)
		return r;
	if (!S_ISDIR(inode.mode))
		return -ENOTDIR;
	if (after > ITEM_REST_MAX)
		return 0;
	return items_each(tree, key_of(ITEM_NAME, directory, after), list_one, &listing);
}

static bool note_name(void *arg, const struct item *item)
{
	bool *any = arg;
	*any = load_le64(item->value.data) != 0;
	return !*any;
}

int directory_is_empty(struct tree *tree, uint64_t directory)
{
	bool any = false;
	int r = items_each(tree, key_of(ITEM_NAME, directory, 0), note_name, &any);
	return r < 0 ? r : !any;
}
