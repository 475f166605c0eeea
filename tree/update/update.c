/* Runs an update on the leader; see update.h. */
#include "tree/update/update.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "tree/log/receipt.h"
#include "tree/snapshot/rescue.h"
#include "tree/snapshot/undo.h"
#include "tree/update/locks.h"
#include "tree/update/registration.h"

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

static const char *text_of(const char *text)
{
	return text ? text : "";
}

/* ---- Rescues. The update itself reports a victim that cannot be read. ------------------------ */

static void rescue_name(struct tree *tree, uint64_t directory, const char *name,
			enum tree_threat threat, const char *program)
{
	struct tree_attr victim;

	if (tree_lookup(tree, directory, text_of(name), &victim) == 0)
		(void)tree_rescue(tree, &victim, threat, program);
}

static void rescue(struct tree *tree, const struct update *update)
{
	const enum update_kind kind = update->kind;
	const char *program = text_of(update->program);
	const uint64_t size = update->attr.size;
	struct tree_attr victim;

	if (kind == UPDATE_UNLINK || kind == UPDATE_RMDIR)
		rescue_name(tree, update->inode, update->name, TREE_REMOVE, program);
	if (kind == UPDATE_RENAME) {
		rescue_name(tree, update->inode, update->name, TREE_MOVE, program);
		rescue_name(tree, update->other, update->other_name,
			    update->flags & RENAME_EXCHANGE ? TREE_MOVE : TREE_REMOVE, program);
	}
	if (kind == UPDATE_SET && update->flags & TREE_SET_SIZE &&
	    tree_attr(tree, update->inode, &victim) == 0 && size < victim.size)
		(void)tree_rescue(tree, &victim, size == 0 ? TREE_EMPTY : TREE_SHORTEN, program);
	if (kind == UPDATE_WRITE && update->offset == 0 &&
	    !(update->write_flags & TREE_WRITEBACK) &&
	    tree_attr(tree, update->inode, &victim) == 0 && tree_rescue_is_rewrite(tree, &victim))
		(void)tree_rescue(tree, &victim, TREE_REWRITE, program);
}

/* ---- The operations -------------------------------------------------------------------------- */

[[nodiscard]] static int make(struct tree *tree, const struct update *update)
{
	const struct tree_new wanted = {
		.parent = update->inode,
		.name = *text_of(update->name) ? update->name : nullptr,
		.mode = update->attr.mode,
		.uid = update->attr.uid,
		.gid = update->attr.gid,
		.device = update->attr.device,
		.umask = update->umask,
		.target = update->data.size ? (const char *)update->data.data : nullptr,
	};
	struct tree_attr attr;

	return tree_make(tree, &wanted, &attr);
}

[[nodiscard]] static int copy(struct tree *tree, const struct update *update,
			      struct receipt *receipt)
{
	struct tree_snapshot snapshot;
	struct tree *past = nullptr;
	uint64_t copied;

	if (update->snapshot && !snapshot_by_number(tree->index, update->snapshot, &snapshot))
		return -ESTALE;
	int r = update->snapshot ? tree_snapshot_open(tree, &snapshot, &past) : 0;
	if (r == 0)
		r = tree_copy_from(tree, past ? past : tree, update->other, update->other_offset,
				   update->inode, update->offset, update->size,
				   (update->write_flags & TREE_KEEP_SETID) | WRITE_LOGGED, &copied);
	(void)tree_close(past, nullptr); /* read-only */
	if (receipt->progress > 0) {     /* a copy may be short, so each interim receipt is final */
		receipt->result = receipt->progress;
		receipt->is_logged = true;
	}
	return r;
}

/* Set-id bits go first, or a failover could keep both them and the new contents. */
[[nodiscard]] static int change_contents(struct tree *tree, const struct update *update,
					 struct receipt *receipt)
{
	const unsigned flags = update->write_flags & (TREE_KEEP_SETID | TREE_WRITEBACK);
	const bool allocates = update->kind == UPDATE_ALLOCATE;
	const bool appends = update->kind == UPDATE_APPEND;
	struct tree_attr attr;
	struct file *file;

	int r = tree_attr(tree, update->inode, &attr);
	if (r == 0)
		r = file_get(tree->files, update->inode, &file);
	if (r < 0)
		return r;
	r = drop_privileges(tree, file, allocates || flags & TREE_KEEP_SETID ? 0 : attr.mode);
	receipt_begin(receipt);
	if (r == 0 && allocates)
		r = allocate_from(tree, update->inode, (int)update->flags, update->offset,
				  update->size, receipt->progress);
	else if (r == 0 && update->kind == UPDATE_COPY)
		r = copy(tree, update, receipt);
	else if (r == 0)
		r = tree_write(tree, update->inode, update->data.data, update->data.size,
			       appends ? attr.size : update->offset,
			       flags | WRITE_LOGGED | (appends ? WRITE_AT_END : 0));
	file_put(tree->files, file);
	return r;
}

[[nodiscard]] static int set(struct tree *tree, const struct update *update,
			     const struct receipt *receipt)
{
	const unsigned done = receipt->progress > 0 ? TREE_SET_SIZE : 0;
	const unsigned flags = update->flags & ~(done | UPDATE_ATIME_NOW | UPDATE_MTIME_NOW);
	const int64_t now_ns = tree_now_ns(tree);
	struct tree_attr attr = update->attr;

	if (update->flags & UPDATE_ATIME_NOW)
		attr.atime_ns = now_ns;
	if (update->flags & UPDATE_MTIME_NOW)
		attr.mtime_ns = now_ns;
	return tree_set(tree, update->inode, flags | SET_COMPLETES, &attr, &attr);
}

/* The caller ends RECEIPT. */
[[nodiscard]] static int apply(struct tree *tree, const struct update *update,
			       struct receipt *receipt)
{
	const char *name = text_of(update->name);
	const uint64_t inode = update->inode;
	struct tree_snapshot snapshot;
	struct tree_attr attr;

	receipt_begin(update_is_idempotent(update->kind) ? nullptr : receipt);
	switch (update->kind) {
	case UPDATE_NOTHING:
	case UPDATE_SYNC:
		return 0;
	case UPDATE_MAKE:
		return make(tree, update);
	case UPDATE_LINK:
		return tree_link(tree, update->other, inode, name, &attr);
	case UPDATE_UNLINK:
		return tree_unlink(tree, inode, name);
	case UPDATE_RMDIR:
		return tree_rmdir(tree, inode, name);
	case UPDATE_RENAME:
		return tree_rename(tree, inode, name, update->other, text_of(update->other_name),
				   update->flags);
	case UPDATE_SET:
		return set(tree, update, receipt);
	case UPDATE_WRITE:
	case UPDATE_APPEND:
	case UPDATE_ALLOCATE:
	case UPDATE_COPY:
		receipt_end();
		return change_contents(tree, update, receipt);
	case UPDATE_SETXATTR:
		return tree_setxattr(tree, inode, name, update->data.data, update->data.size,
				     (int)update->flags);
	case UPDATE_REMOVEXATTR:
		return tree_removexattr(tree, inode, name);
	case UPDATE_SNAPSHOT:
		return (update->flags ? tree_undo_make : tree_snapshot_make)(tree, name, &snapshot);
	case UPDATE_DELETE_SNAPSHOT:
		return tree_snapshot_remove(tree, name);
	case UPDATE_NAME_ATOMS:
	case UPDATE_LOCKS:
	case UPDATE_REGISTER:
	case UPDATE_KINDS:
		break;
	}
	return -EINVAL;
}

/* ---- The sticky bit. A name may have changed hands since the sender's kernel checked it. ----- */

static bool is_sticky(struct tree *tree, uint64_t directory)
{
	struct tree_attr attr;

	return tree_attr(tree, directory, &attr) == 0 && S_ISDIR(attr.mode) && attr.mode & S_ISVTX;
}

[[nodiscard]] static int check_sticky(struct tree *tree, uint64_t directory, const char *name,
				      uint32_t uid)
{
	struct tree_attr parent, victim;

	int r = tree_attr(tree, directory, &parent);
	if (r < 0 || !(parent.mode & S_ISVTX) || uid == 0 || uid == parent.uid)
		return r;
	r = tree_lookup(tree, directory, text_of(name), &victim);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return victim.uid == uid ? 0 : -EPERM;
}

int tree_update_apply(struct tree *tree, const struct update *update, struct receipt *receipt)
{
	const enum update_kind kind = update->kind;
	const bool renames = kind == UPDATE_RENAME;
	const bool removes = renames || kind == UPDATE_UNLINK || kind == UPDATE_RMDIR;
	const bool changes_names = removes || kind == UPDATE_MAKE || kind == UPDATE_LINK;

	if (!changes_names ||
	    !(is_sticky(tree, update->inode) || (renames && is_sticky(tree, update->other))))
		return apply(tree, update, receipt);
	waiting_lock(&tree->senders.sticky_lock);
	int r = removes ? check_sticky(tree, update->inode, update->name, update->uid) : 0;
	if (r == 0 && renames)
		r = check_sticky(tree, update->other, update->other_name, update->uid);
	if (r == 0)
		r = apply(tree, update, receipt);
	mutex_unlock(&tree->senders.sticky_lock);
	return r;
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

	if (progress == 0 && tree_rescue_is_enabled(tree))
		rescue(tree, update);
	int r = sender->apply ? sender->apply(sender->arg, update, &receipt, err)
			      : tree_update_apply(tree, update, &receipt);
	receipt_end();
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
