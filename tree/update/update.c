/* Runs an update exactly once on the leader; see update.h. */
#include "tree/update/update.h"

#include <errno.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "tree/log/receipt.h"
#include "tree/update/apply.h"
#include "tree/update/locks.h"
#include "tree/update/registration.h"
#include "tree/watch.h"

bool update_is_idempotent(enum update_kind kind)
{
	return kind == UPDATE_NOTHING || kind == UPDATE_LOCKS || kind == UPDATE_SYNC;
}

int tree_replicate(struct tree *tree, struct remote_keeper *majority,
		   const struct remote_caller *caller, struct reterr *err)
{
	return log_replicate(tree->log, majority, caller, err);
}

uint64_t tree_version(const struct tree *tree, uint64_t inode)
{
	return (uint64_t)tree->log->swaps << 32 | tree->log->changes[inode % LOG_CHANGE_SLOTS];
}

void tree_watch(struct tree *tree, const struct tree_watcher *watcher)
{
	tree->log->watcher = watcher;
}

/* Adopted transactions wait for the next ordinary one, so no follower can reach them yet. */
uint64_t tree_position(struct tree *tree)
{
	struct mutex *lock = tree->options.follows ? &tree->log->follow_lock : &tree->log->lock;

	waiting_lock(lock);
	const uint64_t seq =
		tree->log->seq - (tree->options.follows ? 0 : tree->log->adopted_count);
	mutex_unlock(lock);
	return seq;
}

uint64_t tree_snapshot_shown(const struct tree *tree)
{
	return tree->options.is_snapshot ? tree->index->at : 0;
}

/* ---- Exactly once ---------------------------------------------------------------------------- */

/* For an update that no transaction has completed. It follows a change that may have freed space. */
[[nodiscard]] static int log_receipt(struct tree *tree, struct receipt *receipt)
{
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	txn.completes = txn.releases = true;
	receipt_begin(receipt);
	r = txn_end(&txn, 0);
	receipt_end();
	return r;
}

/* PROGRESS is that of an earlier leader's interim receipt, or 0. */
[[nodiscard]] static int run(struct tree *tree, const struct update_sender *sender,
			     const struct update *update, uint64_t progress, uint64_t *ret,
			     struct reterr *err)
{
	struct receipt receipt = {.registration = update->registration,
				  .sequence = update->sequence,
				  .slot = update->slot,
				  .progress = progress};
	struct update_run applied = {.tree = tree, .update = update, .receipt = &receipt};

	int r = sender->apply ? sender->apply(sender->arg, &applied, err) : tree_apply(&applied);
	if (r == 0 && !receipt.is_logged && !update_is_idempotent(update->kind))
		r = log_receipt(tree, &receipt);
	*ret = receipt.result;
	/* The next leader would answer from the receipt, whatever has failed after it. */
	return receipt.is_logged ? 0 : r;
}

[[nodiscard]] static int admit(const struct update_sender *sender, const struct update *update,
			       struct reterr *err)
{
	return sender->admit ? sender->admit(sender->arg, update, err) : 0;
}

/* The receipt counts even if the registration has ended since. */
[[nodiscard]] static int run_once(struct tree *tree, const struct update_sender *sender,
				  const struct update *update, uint64_t *ret, struct reterr *err)
{
	struct receipt last = {};

	int r = receipt_get(tree->index, sender->node, update->slot, &last);
	if (r < 0 && r != -ENOENT)
		return r;
	const int order = update_compare(update, last.registration, last.sequence);
	/* These two have no result of their own, so one marks an interim receipt. */
	const bool has_steps = update->kind == UPDATE_SET || update->kind == UPDATE_ALLOCATE;
	const uint64_t progress = order == 0 && has_steps ? last.result : 0;
	if (order <= 0 && progress == 0) {
		*ret = last.result;
		return order < 0 ? -EALREADY : 0;
	}
	r = registration_admit(tree, update->registration);
	if (r == -ERR_UNREGISTERED && progress > 0) /* or the mount would send all of it again */
		return reterr_set(err, -EIO,
				  "a truncation or fallocate was done only in part, since this "
				  "member was silent for too long after a failover");
	if (r == 0)
		r = admit(sender, update, err);
	if (r < 0)
		return r;
	return update->kind == UPDATE_LOCKS ? tree_locks_update(tree, sender, update)
					    : run(tree, sender, update, progress, ret, err);
}

[[nodiscard]] static int run_in_slot(struct tree *tree, const struct update_sender *sender,
				     const struct update *update, uint64_t *ret, struct reterr *err)
{
	struct outcome outcome = {};

	const int is_new = slot_begin(&tree->senders, update, &outcome);
	if (is_new < 0)
		return is_new;
	if (is_new) {
		outcome.error = run_once(tree, sender, update, &outcome.result, err);
		slot_end(&tree->senders, update, outcome);
	}
	if (outcome.error == 0)
		*ret = outcome.result;
	return outcome.error;
}

int tree_update(struct tree *tree, const struct update_sender *sender, const struct update *update,
		uint64_t *ret, struct reterr *err)
{
	int r = 0;

	if (update->kind == UPDATE_REGISTER) {
		r = admit(sender, update, err);
		return r < 0 ? r : registration_renew(tree, sender->node, ret);
	}
	if (registration_node(update->registration) != sender->node || update->slot >= UPDATE_SLOTS)
		return -EINVAL;
	if (update->kind == UPDATE_SET && update->data.size > 0) {
		struct update write = *update;
		write.kind = UPDATE_WRITE;
		write.sequence--;
		r = run_in_slot(tree, sender, &write, ret, err);
	}
	return r < 0 && r != -EALREADY ? r : run_in_slot(tree, sender, update, ret, err);
}
