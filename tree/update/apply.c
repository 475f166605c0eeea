/* Makes the change that an update describes; see apply.h. */
#include "tree/update/apply.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/thread/waiting.h"
#include "tree/core.h"
#include "tree/log/receipt.h"
#include "tree/snapshot/undo.h"

static const char *text_of(const char *text)
{
	return text ? text : "";
}

/* How far an earlier leader has come. */
static uint64_t progress_of(const struct update_run *run)
{
	return run->receipt ? run->receipt->progress : 0;
}

/* ---- The operations -------------------------------------------------------------------------- */

[[nodiscard]] static int make(struct update_run *run)
{
	const struct update *update = run->update;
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

	return tree_make(run->tree, &wanted, &run->result.attr);
}

[[nodiscard]] static int set(struct update_run *run)
{
	const struct update *update = run->update;
	const unsigned done = progress_of(run) > 0 ? TREE_SET_SIZE : 0;
	unsigned flags = update->flags & ~(done | UPDATE_ATIME_NOW | UPDATE_MTIME_NOW);
	struct tree_attr wanted = update->attr;

	if (run->receipt) {
		const int64_t now_ns = tree_now_ns(run->tree);
		if (update->flags & UPDATE_ATIME_NOW)
			wanted.atime_ns = now_ns;
		if (update->flags & UPDATE_MTIME_NOW)
			wanted.mtime_ns = now_ns;
		flags |= SET_COMPLETES;
	}
	return tree_set(run->tree, update->inode, flags, &wanted, &run->result.attr);
}

[[nodiscard]] static int copy(struct update_run *run, unsigned flags)
{
	const struct update *update = run->update;
	struct tree *tree = run->tree, *past = nullptr;
	const bool opens = update->snapshot != 0 && !update->source;
	struct tree_snapshot snapshot;

	if (opens && !snapshot_by_number(tree->index, update->snapshot, &snapshot))
		return -ESTALE;
	int r = opens ? tree_snapshot_open(tree, &snapshot, &past) : 0;
	struct tree *source = update->source ? update->source : past;
	if (r == 0)
		r = tree_copy_from(tree, source ? source : tree, update->other,
				   update->other_offset, update->inode, update->offset,
				   update->size, flags, &run->result.count);
	(void)tree_close(past, nullptr); /* read-only */
	if (progress_of(run) > 0) {      /* a copy may be short, so each interim receipt is final */
		run->receipt->result = run->receipt->progress;
		run->receipt->is_logged = true;
	}
	return r;
}

/* END is an estimate of the file's size, for an append. */
[[nodiscard]] static int change_contents(struct update_run *run, uint64_t end)
{
	const struct update *update = run->update;
	const unsigned flags = (update->write_flags & (TREE_KEEP_SETID | TREE_WRITEBACK)) |
			       (run->receipt ? WRITE_LOGGED : 0);
	const bool appends = update->kind == UPDATE_APPEND;

	if (update->kind == UPDATE_ALLOCATE)
		return allocate_from(run->tree, update->inode, (int)update->flags, update->offset,
				     update->size, progress_of(run));
	if (update->kind == UPDATE_COPY)
		return copy(run, flags);
	return tree_write(run->tree, update->inode, update->data.data, update->data.size,
			  appends ? end : update->offset, flags | (appends ? WRITE_AT_END : 0));
}

/* Set-id bits go first, or a failover could keep both them and the new contents. */
[[nodiscard]] static int change_sent_contents(struct update_run *run)
{
	const struct update *update = run->update;
	const bool keeps = update->kind == UPDATE_ALLOCATE || update->write_flags & TREE_KEEP_SETID;
	struct tree *tree = run->tree;
	struct tree_attr attr;
	struct file *file;

	receipt_end();
	int r = tree_attr(tree, update->inode, &attr);
	if (r == 0)
		r = file_get(tree->files, update->inode, &file);
	if (r < 0)
		return r;
	r = drop_privileges(tree, file, keeps ? 0 : attr.mode);
	receipt_begin(run->receipt);
	if (r == 0)
		r = change_contents(run, attr.size);
	file_put(tree->files, file);
	return r;
}

[[nodiscard]] static int operate(struct update_run *run)
{
	const struct update *update = run->update;
	const char *name = text_of(update->name);
	const uint64_t inode = update->inode;
	struct tree *tree = run->tree;
	struct tree_snapshot snapshot;

	switch (update->kind) {
	case UPDATE_NOTHING:
	case UPDATE_SYNC:
		return 0;
	case UPDATE_MAKE:
		return make(run);
	case UPDATE_LINK:
		return update->flags
			       ? tree_link_over(tree, update->other, inode, name)
			       : tree_link(tree, update->other, inode, name, &run->result.attr);
	case UPDATE_UNLINK:
		return tree_unlink(tree, inode, name);
	case UPDATE_RMDIR:
		return tree_rmdir(tree, inode, name);
	case UPDATE_RENAME:
		return tree_rename(tree, inode, name, update->other, text_of(update->other_name),
				   update->flags);
	case UPDATE_SET:
		return set(run);
	case UPDATE_APPEND: /* on a single store, the kernel knows the end */
		return run->receipt ? change_sent_contents(run) : -EINVAL;
	case UPDATE_WRITE:
	case UPDATE_ALLOCATE:
	case UPDATE_COPY:
		return run->receipt ? change_sent_contents(run) : change_contents(run, 0);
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
	case UPDATE_DRAFT:
	case UPDATE_LOCKS:
	case UPDATE_REGISTER:
	case UPDATE_KINDS:
		break;
	}
	return -EINVAL;
}

[[nodiscard]] static int operate_with_receipt(struct update_run *run)
{
	receipt_begin(run->receipt);
	const int r = operate(run);
	receipt_end();
	return r;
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

[[nodiscard]] static int operate_for_sender(struct update_run *run)
{
	const struct update *update = run->update;
	const enum update_kind kind = update->kind;
	const bool renames = kind == UPDATE_RENAME;
	const bool removes = renames || kind == UPDATE_UNLINK || kind == UPDATE_RMDIR;
	const bool changes_names = removes || kind == UPDATE_MAKE || kind == UPDATE_LINK;
	struct tree *tree = run->tree;

	if (!changes_names ||
	    !(is_sticky(tree, update->inode) || (renames && is_sticky(tree, update->other))))
		return operate_with_receipt(run);
	waiting_lock(&tree->senders.sticky_lock);
	int r = removes ? check_sticky(tree, update->inode, update->name, update->uid) : 0;
	if (r == 0 && renames)
		r = check_sticky(tree, update->other, update->other_name, update->uid);
	if (r == 0)
		r = operate_with_receipt(run);
	mutex_unlock(&tree->senders.sticky_lock);
	return r;
}

int tree_apply(struct update_run *run)
{
	return run->receipt ? operate_for_sender(run) : operate(run);
}
