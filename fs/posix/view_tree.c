/*
 * The view of regular files and directories, backed by tree/tree.h. A node id contains the inode,
 * so this view keeps no per-node state. The top directory is NODE_TOP. This file opens, flushes and
 * closes the tree; tree_node.h lists the operations.
 *
 * All modifications pass through the kernel, which may therefore cache names, attributes and data
 * indefinitely.
 */
#include "fs/posix/view_tree.h"

#include <errno.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/buffers.h"
#include "status/members.h"
#include "tree/journal/journal.h"

const struct view view_tree = {
	.name = "files",
	.getattr = tree_node_getattr,
	.setattr = tree_node_setattr,
	.lookup = tree_node_lookup,
	.opendir = tree_node_opendir,
	.readdir = tree_node_readdir,
	.releasedir = tree_node_releasedir,
	.fsyncdir = tree_node_fsyncdir,
	.create = tree_node_create,
	.mknod = tree_node_mknod,
	.mkdir = tree_node_mkdir,
	.unlink = tree_node_unlink,
	.rmdir = tree_node_rmdir,
	.symlink = tree_node_symlink,
	.link = tree_node_link,
	.move = tree_node_move,
	.open = tree_node_open,
	.read = tree_node_read,
	.is_remote = tree_node_is_remote,
	.write = tree_node_write,
	.fsync = tree_node_fsync,
	.release = tree_node_release,
	.resume = tree_node_resume,
	.allocate = tree_node_allocate,
	.seek = tree_node_seek,
	.extents = tree_node_extents,
	.copy = tree_node_copy,
	.readlink = tree_node_readlink,
	.getxattr = tree_node_getxattr,
	.listxattr = tree_node_listxattr,
	.setxattr = tree_node_setxattr,
	.removexattr = tree_node_removexattr,
	.special_files = true,
	.masks = true,
	.unnamed = true,
};

/* ---- The module ----------------------------------------------------------------------------- */

static void report(void *arg, const struct reterr *event)
{
	fs_report(arg, event);
}

static uint64_t term_of(const struct fs_cluster *cluster)
{
	struct members_status status = {};

	if (cluster)
		cluster->status(cluster->arg, &status);
	return status.term;
}

static enum tree_replica replica_state(void *arg)
{
	const struct fs_cluster *cluster = ((struct fs *)arg)->options.cluster;
	struct members_status status = {};

	if (cluster)
		cluster->status(cluster->arg, &status);
	if (status.joining)
		return TREE_REPLICA_NEW;
	return status.lagging ? TREE_REPLICA_BEHIND : TREE_REPLICA_IN_SYNC;
}

static void room_of_majority(void *arg, bool waits, struct majority_room *ret)
{
	const struct fs_cluster *cluster = ((struct fs *)arg)->options.cluster;

	cluster->room(cluster->arg, waits, ret);
}

int view_tree_open(struct fs *fs, struct reterr *err, struct tree **ret)
{
	const struct tree_options options = {
		.uid = fs->uid,
		.gid = fs->gid,
		.follows = fs_follows(fs),
		.member = fs->options.cluster || fs_follows(fs),
		.keeps_orphans = fs_is_shared(fs),
		.only_copy = !fs->options.cluster && !fs->options.cloud,
		.term = term_of(fs->options.cluster),
		.replica = replica_state,
		.room = fs->options.cluster ? room_of_majority : nullptr,
		.report = report,
		.arg = fs};
	return tree_open(fs->engine, &options, err, ret);
}

static bool may_write(const struct fs *fs)
{
	return !fs->options.read_only && engine_check_writable(fs->engine, nullptr) == 0;
}

void view_tree_reconcile(struct fs *fs, struct tree *tree)
{
	const struct fs_properties *properties = fs->options.properties;

	if (properties)
		atomic_store(&fs->lacks_properties,
			     properties->reconcile(properties->arg, tree, may_write(fs), nullptr) <
				     0);
}

static int module_tree_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct tree *tree;
	int r = view_tree_open(fs, err, &tree);
	if (r < 0)
		return r;
	fs->placeholder = tree_log_is_unreachable(tree) ? tree : nullptr;
	view_tree_reconcile(fs, tree);
	fs_add_fixed(fs, NODE_TOP, &view_tree);
	fs_set_view(fs, NODE_TREE, &view_tree);
	*ret_state = tree;
	return 0;
}

int view_tree_flush(struct fs *fs)
{
	int mapped = mappings_write_back(fs);
	int r = buffers_send(fs, 0);
	if (r == 0)
		r = tree_flush(fs_state(fs, FS_MODULE_TREE));
	return r < 0 ? r : mapped;
}

int view_tree_collect(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);

	int r = tree_flush(tree);
	/* A restored store stays as it is until its first change. */
	return r < 0 || !tree_has_own_log(tree) ? r : tree_collect_on_request(tree);
}

void view_tree_await_collection(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	tree_await_collection(fs_state(request->fs, FS_MODULE_TREE), &caller);
}

bool view_tree_is_damaged(const struct fs *fs)
{
	const struct tree *tree = fs->states[FS_MODULE_TREE];

	/* If the engine is read-only as well, its reason is the more useful one. */
	return engine_check_writable(fs->engine, nullptr) == 0 && tree_is_damaged(tree) &&
	       !tree_log_is_unreachable(tree);
}

int view_tree_check_readable(const struct fs *fs, struct reterr *err)
{
	if (!tree_log_is_unreachable(fs->states[FS_MODULE_TREE]))
		return 0;
	return reterr_set(err, -EIO,
			  "no file can be read, since the metadata has not been fetched from the "
			  "bucket. %s.protofs/.ctl/errors has the cause",
			  fs->options.cloud ? "The mount retries automatically; " : "");
}

static const char *why_incomplete(struct fs *fs)
{
	if (fs->options.role == FS_ROLE_DISK_FULL)
		return "a full disk delays the recovery of the store: free some space";
	if (fs_follows(fs) ? atomic_load(&fs->is_replay_stuck)
			   : tree_is_damaged(fs_state(fs, FS_MODULE_TREE)))
		return "the metadata log is damaged: rsync can still copy the listed files, and `protofs fsck` shows what to do";
	if (fs_follows(fs) && replica_state(fs) == TREE_REPLICA_NEW)
		return "this member is new, and still catching up: run `protofs cluster wait MNT`";
	return nullptr;
}

int view_tree_check_complete(struct fs *fs, struct reterr *err)
{
	const char *why = why_incomplete(fs);

	return why ? reterr_set(err, -EIO,
				"listings may lack files, and end with an error, because %s", why)
		   : 0;
}

int view_tree_follow(struct fs *fs, struct reterr *err)
{
	const int r = tree_follow(fs_state(fs, FS_MODULE_TREE), err);
	if (r < 0 && r != -EAGAIN)
		return r;
	/* Also without a new transaction: the first request may have replayed it. */
	view_tree_reconcile(fs, fs_state(fs, FS_MODULE_TREE));
	return 0;
}

static int module_tree_finish(struct fs *fs, void *state, struct reterr *err)
{
	unlinked_drop_all(&fs->unlinked, state);
	int r = tree_flush(state);
	if (r == 0)
		r = fs->drain_error;
	fs->drain_error = 0;
	return r < 0 ? reterr_set(err, r, "cannot write back modified files: %s", strerror(-r)) : 0;
}

static void module_tree_stop(struct fs *fs, void *state)
{
	unlinked_drop_all(&fs->unlinked, state); /* other modules may have replaced names since */
	if (fs->placeholder != state)
		(void)tree_close(fs->placeholder, nullptr); /* never modified */
	fs->placeholder = nullptr;
	mappings_reset(&fs->mappings);
	(void)tree_close(state, nullptr); /* module_tree_finish() has reported any error */
}

const struct module module_tree = {
	.start = module_tree_start, .finish = module_tree_finish, .stop = module_tree_stop};
