/* The items of drafts, and the transactions that change them; see draft.h. */
#include "tree/records/draft.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "tree/core.h"

constexpr int POINTER_SIZE = sizeof(struct uuid) + sizeof(uint64_t);
constexpr int HEAD_SIZE = 4 * sizeof(uint64_t) + 2 * POINTER_SIZE + 2;

/* ---- The item -------------------------------------------------------------------------------- */

static struct key key_for(uint64_t inode)
{
	return key_of(ITEM_DRAFT, 0, inode);
}

[[nodiscard]] static int put_item(struct transaction *txn, const struct tree_draft *draft)
{
	const uint64_t numbers[] = {draft->registration, draft->directory, draft->origin_size,
				    draft->published};
	const struct engine_pointer *pointers[] = {&draft->origin, &draft->expected};
	uint8_t value[HEAD_SIZE + TREE_NAME_MAX], *at = value;

	for (size_t i = 0; i < ARRAY_SIZE(numbers); i++, at += sizeof(*numbers))
		store_le64(at, numbers[i]);
	for (size_t i = 0; i < ARRAY_SIZE(pointers); i++, at += POINTER_SIZE)
		store_le64(mempcpy(at, &pointers[i]->segment, sizeof(struct uuid)),
			   pointers[i]->offset);
	*at++ = draft->kind;
	*at++ = draft->flags;
	at = mempcpy(at, draft->name, strlen(draft->name));
	return txn_put(txn, key_for(draft->inode), value, (size_t)(at - value));
}

[[nodiscard]] static int parse_item(uint64_t inode, struct slice value, struct tree_draft *ret)
{
	uint64_t *numbers[] = {&ret->registration, &ret->directory, &ret->origin_size,
			       &ret->published};
	struct engine_pointer *pointers[] = {&ret->origin, &ret->expected};
	const uint8_t *at = value.data;

	if (value.size < HEAD_SIZE || value.size > HEAD_SIZE + TREE_NAME_MAX)
		return -EBADMSG;
	ret->inode = inode;
	for (size_t i = 0; i < ARRAY_SIZE(numbers); i++, at += sizeof(uint64_t))
		*numbers[i] = load_le64(at);
	for (size_t i = 0; i < ARRAY_SIZE(pointers); i++, at += POINTER_SIZE) {
		memcpy(&pointers[i]->segment, at, sizeof(struct uuid));
		pointers[i]->offset = load_le64(at + sizeof(struct uuid));
	}
	ret->kind = at[0];
	ret->flags = at[1];
	*(char *)mempcpy(ret->name, at + 2, value.size - HEAD_SIZE) = '\0';
	return at[0] <= DRAFT_REPLACES && tree_holds_names(ret->directory) ? 0 : -EBADMSG;
}

int tree_draft_get(struct tree *tree, uint64_t inode, struct tree_draft *ret)
{
	struct item_copy item;

	const int r = index_get(tree->index, key_for(inode), &item);
	return r < 0 ? r == -ENOENT ? -ESTALE : r : parse_item(inode, item.value, ret);
}

struct visit {
	tree_draft_fn *fn;
	void *arg;
	int result;
};

static bool visit_item(void *arg, const struct item *item)
{
	struct visit *visit = arg;
	struct tree_draft draft;

	visit->result = parse_item(key_rest(item->key), item->value, &draft);
	if (visit->result == 0)
		visit->result = visit->fn(visit->arg, &draft);
	return visit->result == 0;
}

int tree_drafts(struct tree *tree, tree_draft_fn *fn, void *arg)
{
	struct visit visit = {.fn = fn, .arg = arg};

	const int r = index_each(tree->index, key_for(0), visit_item, &visit);
	return r < 0 ? r : visit.result;
}

/* ---- Transactions ---------------------------------------------------------------------------- */

struct change {
	struct tree *tree;
	struct tree_draft draft;
	const struct tree_new *wanted;
	bool keeps_name;
};

typedef int change_fn(struct transaction *txn, struct change *change);

[[nodiscard]] static int run_once(change_fn *fn, struct change *change)
{
	struct transaction txn;

	const int r = txn_begin(change->tree->log, &txn);
	if (r < 0)
		return r;
	txn.completes = true;
	txn.releases = !change->wanted;
	return txn_end(&txn, fn(&txn, change));
}

[[nodiscard]] static int run(change_fn *fn, struct change *change)
{
	struct fetches fetches;

	int r = change->wanted ? free_space_take(change->tree->gc, ITEM_VALUE_MAX) : 0;
	if (r < 0)
		return r;
	fetches_begin(&fetches);
	do
		r = run_once(fn, change);
	while (fetches_retry(&fetches, &r));
	return r;
}

static int make(struct transaction *txn, struct change *change)
{
	const struct tree_new *wanted = change->wanted;
	struct inode inode = inode_new(txn, wanted, &(struct inode){});

	int r = wanted->name ? make_in(change->tree, txn, wanted, &inode)
			     : txn_take_inode(txn, false);
	if (r < 0)
		return r;
	change->draft.inode = txn->created;
	inode.links = wanted->name ? 2 : 1;
	inode.size = change->draft.origin_size;
	r = txn_put_inode(txn, txn->created, &inode);
	return r < 0 ? r : put_item(txn, &change->draft);
}

int tree_draft_make(struct tree *tree, const struct tree_new *wanted, struct tree_draft *draft)
{
	struct change change = {.tree = tree, .draft = *draft, .wanted = wanted};

	const int r = run(make, &change);
	if (r == 0)
		draft->inode = change.draft.inode;
	return r;
}

static int set(struct transaction *txn, struct change *change)
{
	struct inode link;

	const int r = change->wanted ? make_in(change->tree, txn, change->wanted, &link) : 0;
	return r < 0 ? r : put_item(txn, &change->draft);
}

int tree_draft_set(struct tree *tree, const struct tree_draft *draft)
{
	const int r = writeback_inode(tree->files, draft->inode);

	return r < 0 ? r : run(set, &(struct change){.tree = tree, .draft = *draft});
}

int tree_draft_publish(struct tree *tree, const struct tree_draft *draft,
		       const struct tree_new *link)
{
	return run(set, &(struct change){.tree = tree, .draft = *draft, .wanted = link});
}

static int end(struct transaction *txn, struct change *change)
{
	const struct tree_draft *draft = &change->draft;
	struct dir_entry entry;

	int r = dirent_find(change->tree->index, txn, draft->directory, draft->name, &entry);
	if (r == 0 && entry.inode == draft->inode && !change->keeps_name)
		r = remove_in(change->tree, txn, draft->directory, draft->name, S_IFREG);
	if (r == 0 || r == -ENOENT)
		r = drop_link(change->tree, txn, draft->inode, 0, nullptr);
	return r < 0 ? r : txn_delete(txn, key_for(draft->inode));
}

int tree_draft_end(struct tree *tree, const struct tree_draft *draft, bool keeps_name)
{
	return run(end, &(struct change){.tree = tree, .draft = *draft, .keeps_name = keeps_name});
}
