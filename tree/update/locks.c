/* Stores the locks of the mounts, and decides between them; see locks.h. */
#include "tree/update/locks.h"

#include <errno.h>

#include "base/model/errors.h"
#include "engine/format.h"
#include "tree/update/registration.h"

static_assert((TREE_LOCKS_MAX * LOCK_ENCODED_SIZE) <= ITEM_VALUE_MAX, "one item per file");

static struct key locks_key(uint64_t inode)
{
	return key_of(ITEM_LOCKS, 0, inode);
}

/* Decodes VALUE into the empty RET, and omits the void locks. */
[[nodiscard]] static int decode_valid(struct tree *tree, struct slice value, struct lock_set *ret)
{
	int r = lock_set_decode(value, ret);

	for (size_t i = 0; r == 0 && i < ret->count;) {
		const uint64_t owner = ret->locks[i].owner;
		if (i == 0 || owner != ret->locks[i - 1].owner)
			r = tree_check_registration(tree, owner);
		if (r == -ERR_UNREGISTERED) {
			(void)lock_set_drop_owner(ret, owner);
			r = 0;
		} else {
			i++;
		}
	}
	return r;
}

int tree_locks_of(struct tree *tree, uint64_t inode, struct lock_set *ret)
{
	struct item_copy item;

	const int r = index_get(tree->index, locks_key(inode), &item);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return decode_valid(tree, item.value, ret);
}

[[nodiscard]] static int put_locks(struct transaction *txn, uint64_t inode,
				   const struct lock_set *set)
{
	CLEANUP(buf_done) struct buf value = {.max = ITEM_VALUE_MAX};

	if (set->count == 0)
		return txn_delete(txn, locks_key(inode));
	const int r = lock_set_encode(set, &value);
	return r < 0 ? r : txn_put(txn, locks_key(inode), value.data, value.size);
}

/* ---- Questions and answers ------------------------------------------------------------------- */

bool tree_locks_can_ask(struct tree *tree)
{
	constexpr uint32_t FIRST_FORMAT = 9;

	return engine_format_number(tree->engine) >= FIRST_FORMAT;
}

uint32_t tree_locks_signal_of(uint32_t node)
{
	return node & SIGNAL_NODE_MASK;
}

[[nodiscard]] static int put_signal(struct transaction *txn, uint64_t kind, uint64_t registration,
				    uint64_t inode)
{
	const uint64_t node = tree_locks_signal_of(registration_node(registration));

	return txn_delete(txn, locks_key(kind | node << SIGNAL_NODE_SHIFT | inode));
}

/* Returns -EINPROGRESS, or -EAGAIN if there is no question. */
[[nodiscard]] static int ask(struct tree *tree, const struct update *update,
			     const struct file_lock *held)
{
	struct transaction txn;

	if (held->pid != LOCK_PID_KEPT &&
	    (!(update->flags & TREE_LOCKS_ASK) || !tree_locks_can_ask(tree)))
		return -EAGAIN;
	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	txn.releases = true;
	r = txn_end(&txn, put_signal(&txn, SIGNAL_QUESTION, held->owner, update->inode));
	return r < 0 ? r : -EINPROGRESS;
}

/* ---- Updating -------------------------------------------------------------------------------- */

/* After -EAGAIN, RET_HELD is the lock that is in the way. */
[[nodiscard]] static int replace(struct tree *tree, struct transaction *txn,
				 const struct update *update, const struct lock_set *wanted,
				 struct file_lock *ret_held)
{
	CLEANUP(lock_set_done) struct lock_set held = {};

	int r = tree_locks_of(tree, update->inode, &held);
	if (r < 0)
		return r;
	for (size_t i = 0; i < wanted->count; i++) {
		const struct file_lock *conflict = lock_set_conflict(&held, &wanted->locks[i]);
		if (conflict) {
			*ret_held = *conflict;
			return -EAGAIN;
		}
	}
	if (update->flags & TREE_LOCKS_TEST)
		return 0;
	CLEANUP(lock_set_done) struct lock_set own = {};
	for (size_t i = 0; r == 0 && i < held.count; i++) {
		if (held.locks[i].owner == update->registration)
			r = lock_set_append(&own, &held.locks[i]);
	}
	if (r < 0 || own.count + wanted->count == 0)
		return r;
	(void)lock_set_drop_owner(&held, update->registration);
	if (held.count + wanted->count > TREE_LOCKS_MAX)
		return -ENOLCK;
	txn->releases = lock_set_covers_all(&own, wanted);
	r = lock_set_append_all(&held, wanted);
	if (r == 0 && update->flags & TREE_LOCKS_ANSWER)
		r = put_signal(txn, SIGNAL_ANSWER, update->registration, update->inode);
	return r < 0 ? r : put_locks(txn, update->inode, &held);
}

[[nodiscard]] static int replace_once(struct tree *tree, const struct update *update,
				      const struct lock_set *wanted, struct file_lock *ret_held)
{
	struct transaction txn;

	const int r = txn_begin(tree->log, &txn);
	return r < 0 ? r : txn_end(&txn, replace(tree, &txn, update, wanted, ret_held));
}

/* -EAGAIN: the holder is not silent after all. */
[[nodiscard]] static int expel(struct tree *tree, uint64_t holder)
{
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r == 0)
		r = txn_end(&txn, registration_end(tree, &txn, holder));
	return r == -EBUSY ? -EAGAIN : r;
}

/* Each round of the loop ends a registration. */
[[nodiscard]] static int replace_or_expel(struct tree *tree, const struct update_sender *sender,
					  const struct update *update,
					  const struct lock_set *wanted)
{
	for (;;) {
		struct file_lock held = {};
		int r = replace_once(tree, update, wanted, &held);
		const uint64_t holder = held.owner;
		if (holder == 0)
			return r;
		if (!sender->is_silent ||
		    !sender->is_silent(sender->arg, registration_node(holder)))
			return ask(tree, update, &held);
		r = expel(tree, holder);
		if (r < 0)
			return r;
	}
}

int tree_locks_update(struct tree *tree, const struct update_sender *sender,
		      const struct update *update)
{
	CLEANUP(lock_set_done) struct lock_set wanted = {};
	struct fetches fetches;

	if (update->inode > TREE_INODE_MAX)
		return -EBADMSG;
	if (update->data.size > (size_t)TREE_LOCKS_MAX * LOCK_ENCODED_SIZE)
		return -ENOLCK;
	int r = lock_set_decode(update->data, &wanted);
	if (r < 0)
		return r;
	for (size_t i = 0; i < wanted.count; i++)
		wanted.locks[i].owner = update->registration;
	fetches_begin(&fetches);
	do
		r = replace_or_expel(tree, sender, update, &wanted);
	while (fetches_retry(&fetches, &r));
	return r;
}

/* ---- All files ------------------------------------------------------------------------------- */

struct scan {
	struct tree *tree;
	tree_lock_fn *fn;
	void *arg;
	int result;
};

static bool visit_item(void *arg, const struct item *item)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	struct scan *scan = arg;

	scan->result = decode_valid(scan->tree, item->value, &set);
	for (size_t i = 0; scan->result == 0 && i < set.count; i++) {
		if (!scan->fn(scan->arg, key_rest(item->key), &set.locks[i]))
			return false;
	}
	return scan->result == 0;
}

int tree_locks_each(struct tree *tree, tree_lock_fn *fn, void *arg)
{
	struct scan scan = {.tree = tree, .fn = fn, .arg = arg};

	const int r = index_each(tree->index, locks_key(0), visit_item, &scan);
	return r < 0 ? r : scan.result;
}

/* Reads the item again under log.lock, because an update may have come between. */
[[nodiscard]] static int rewrite(struct tree *tree, uint64_t inode)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	txn.releases = true;
	r = tree_locks_of(tree, inode, &set);
	return txn_end(&txn, r < 0 ? r : put_locks(&txn, inode, &set));
}

static bool sweep_item(void *arg, const struct item *item)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	struct scan *scan = arg;

	scan->result = decode_valid(scan->tree, item->value, &set);
	if (scan->result == 0 && set.count * LOCK_ENCODED_SIZE < item->value.size)
		scan->result = rewrite(scan->tree, key_rest(item->key));
	return scan->result == 0;
}

int tree_locks_sweep(struct tree *tree)
{
	struct scan scan = {.tree = tree};

	const int r = index_each(tree->index, locks_key(0), sweep_item, &scan);
	return r < 0 ? r : scan.result;
}
