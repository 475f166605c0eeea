/* Lists and deletes orphans. directory.c makes them. */
#include <errno.h>

#include "tree/core.h"
#include "tree/gc/victims.h"

void tree_keep_orphans(struct tree *tree, bool keeps)
{
	atomic_store(&tree->keeps_orphans, keeps);
}

void tree_note_orphan_round(struct tree *tree, uint64_t number)
{
	atomic_store(&tree->gc->orphan_rounds.number, number);
}

struct listing {
	struct tree *tree;
	enum orphan_kind kind;
	uint64_t *inodes;
	size_t count, max;
};

static bool list_orphan(void *arg, const struct item *item)
{
	struct listing *listing = arg;
	const uint64_t inode = key_rest(item->key);

	if (file_is_open(listing->tree->files, inode) == (listing->kind == ORPHANS_OPEN))
		listing->inodes[listing->count++] = inode;
	return listing->count < listing->max;
}

int tree_list_orphans(struct tree *tree, enum orphan_kind kind, size_t max, uint64_t *ret_inodes,
		      size_t *ret_count)
{
	struct listing listing = {.tree = tree, .kind = kind, .max = max};

	listing.inodes = ret_inodes;
	const int r = index_each(tree->index, key_of(ITEM_ORPHAN, 0, 0), list_orphan, &listing);
	if (r == 0)
		*ret_count = listing.count;
	return r;
}

/* A victim stays. */
[[nodiscard]] static int delete_orphan(struct transaction *txn, uint64_t inode)
{
	struct item_copy victim;
	struct inode kept;

	int r = txn_get(txn, victim_key(inode), &victim);
	if (r == 0)
		r = txn_inode(txn, inode, &kept);
	if (r == 0 && kept.flags & INODE_SHELVED)
		return 0;
	if (r == 0)
		r = victim_shelve(txn, inode, &kept);
	else if (r == -ENOENT || r == -ESTALE)
		r = txn_delete(txn, key_of(ITEM_INODE, inode, 0));
	return r < 0 ? r : txn_delete(txn, key_of(ITEM_ORPHAN, 0, inode));
}

int tree_free_orphan(struct tree *tree, uint64_t inode)
{
	struct transaction txn;
	struct inode found;

	int r = index_inode(tree->index, inode, &found);
	if (r < 0 || found.links > 0)
		return r == -ESTALE ? 0 : r;
	r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = txn_inode(&txn, inode, &found);
	/* It may have been opened or linked in the meantime. */
	if (r < 0 || found.links > 0 || file_is_held(tree->files, inode))
		return txn_end(&txn, 0);
	return txn_end(&txn, delete_orphan(&txn, inode));
}

int tree_remove_orphans(struct tree *tree)
{
	struct transaction txn;
	uint64_t inodes[256];
	size_t count = 0;

	for (;;) {
		int r = tree_list_orphans(tree, ORPHANS_CLOSED, ARRAY_SIZE(inodes), inodes, &count);
		if (r < 0 || count == 0)
			return r;
		r = txn_begin(tree->log, &txn);
		if (r < 0)
			return r;
		for (size_t i = 0; r == 0 && i < count; i++)
			r = delete_orphan(&txn, inodes[i]);
		r = txn_end(&txn, r);
		if (r < 0)
			return r;
	}
}
