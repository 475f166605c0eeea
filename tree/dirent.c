/*
 * Directory entries. Each is an item keyed by the hash of its name, with linear probing on
 * collisions. If the next slot is in use, a removed entry leaves a placeholder with inode 0, so
 * that probes continue past it.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "tree/core.h"
#include "tree/watch.h"

constexpr int NAME_HEADER_SIZE = 9;
constexpr int HASH_BITS = 55;

static uint64_t hash_of_name(const struct tree_index *index, const char *name, size_t size)
{
	uint8_t keyed[sizeof(uint64_t) + TREE_NAME_MAX];
	store_le64(keyed, atomic_load(&index->seed));
	memcpy(keyed + sizeof(uint64_t), name, size);
	return hash64_of(keyed, sizeof(uint64_t) + size) & (((uint64_t)1 << HASH_BITS) - 1);
}

uint64_t tree_name_key(struct tree *tree, const char *name)
{
	return hash_of_name(tree->index, name, strnlen(name, TREE_NAME_MAX));
}

static int get(struct tree_index *index, struct transaction *txn, struct key key,
	       struct item_copy *ret)
{
	return txn ? txn_get(txn, key, ret) : index_get(index, key, ret);
}

static void entry_of(const struct item_copy *item, uint64_t hash, struct dir_entry *ret)
{
	*ret = (struct dir_entry){
		.hash = hash,
		.inode = load_le64(item->value.data),
		.mode = (uint32_t)item->value.data[8] << 12,
	};
}

int dirent_find(struct tree_index *index, struct transaction *txn, uint64_t directory,
		const char *name, struct dir_entry *ret)
{
	size_t size = strlen(name);
	struct item_copy item;

	if (size > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	for (uint64_t hash = hash_of_name(index, name, size);; hash++) {
		int r = get(index, txn, key_of(ITEM_NAME, directory, hash), &item);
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

int dirent_add(struct transaction *txn, uint64_t directory, const char *name, uint64_t number,
	       struct inode *inode)
{
	uint8_t value[NAME_HEADER_SIZE + TREE_NAME_MAX];
	const struct slice bytes = {.data = (const uint8_t *)name, .size = strlen(name)};
	struct item_copy item;

	if (bytes.size > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	uint64_t hash = hash_of_name(txn->log->index, name, bytes.size);
	int r;
	while ((r = txn_get(txn, key_of(ITEM_NAME, directory, hash), &item)) == 0 &&
	       load_le64(item.value.data) != 0)
		hash++;
	if (r < 0 && r != -ENOENT)
		return r;
	inode_set_hint(inode, directory, hash);
	store_le64(value, number);
	value[8] = (uint8_t)((inode->mode & S_IFMT) >> 12);
	memcpy(value + NAME_HEADER_SIZE, bytes.data, bytes.size);
	return txn_put(txn, key_of(ITEM_NAME, directory, hash), value,
		       NAME_HEADER_SIZE + bytes.size);
}

int dirent_remove(struct transaction *txn, uint64_t directory, const struct dir_entry *found)
{
	static const uint8_t placeholder[NAME_HEADER_SIZE];
	struct item_copy next;
	struct key key = key_of(ITEM_NAME, directory, found->hash);

	int r = txn_get(txn, key_of(ITEM_NAME, directory, found->hash + 1), &next);
	if (r == 0)
		return txn_put(txn, key, placeholder, sizeof(placeholder));
	return r == -ENOENT ? txn_delete(txn, key) : r;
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

/* An empty listing would make `rsync --delete` erase a backup just when it is needed. */
int tree_check_names(const struct tree *tree, uint64_t directory)
{
	if (tree->log->state == TREE_NAMELESS && directory == TREE_TOP)
		return -EIO;
	if (tree->log->state == TREE_NAMELESS && directory == TREE_NAMES &&
	    directory_is_empty(tree->index, directory) != 0)
		return -EIO;
	return tree->log->state == TREE_UNREACHABLE ? -EIO : log_check_whole(tree->log->present);
}

int tree_list(struct tree *tree, uint64_t directory, uint64_t after, tree_list_fn *fn, void *arg)
{
	struct listing_names listing = {.fn = fn, .arg = arg};
	struct inode inode;

	int r = tree_check_names(tree, directory);
	if (r == 0)
		r = index_inode(tree->index, directory, &inode);
	if (r < 0)
		return r;
	if (!S_ISDIR(inode.mode))
		return -ENOTDIR;
	if (after > ITEM_REST_MAX)
		return 0;
	if (tree->flusher && compaction_take_due(tree->gc))
		flusher_request_compaction(tree->flusher);
	return index_each(tree->index, key_of(ITEM_NAME, directory, after), list_one, &listing);
}

static bool note_name(void *arg, const struct item *item)
{
	bool *any = arg;
	*any = load_le64(item->value.data) != 0;
	return !*any;
}

int directory_is_empty(struct tree_index *index, uint64_t directory)
{
	bool any = false;
	int r = index_each(index, key_of(ITEM_NAME, directory, 0), note_name, &any);
	return r < 0 ? r : !any;
}

int tree_has_entries(struct tree *tree, uint64_t directory)
{
	int r = tree_check_names(tree, directory);
	if (r == 0)
		r = directory_is_empty(tree->index, directory);
	return r < 0 ? r : !r;
}
