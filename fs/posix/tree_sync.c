/*
 * The syncs of view_tree. Each commits the log, and so all earlier metadata changes. They differ in
 * the data that they write back to the log first:
 *
 *	fsync of a file            that file's
 *	fdatasync of a directory   none, since SQLite does this at each commit
 *	fsync of a directory       that of all files
 *	fsync of the mountpoint    mapped pages too
 *
 * Most kernels do not pass syncfs(2) on. An installer that relies on it would therefore commit names
 * without contents when it syncs its directory. Open files are included, because RELEASE is
 * asynchronous: a file that looks open may have been closed.
 */
#include <errno.h>

#include "base/clock.h"
#include "engine/engine.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"

enum { SYNCFS_WAIT_MAX_S = 10 };

MUST_CHECK static int begin_sync(struct fs_request *request)
{
	/*
	 * The caller may be syncing changes that this member accepted as leader, and those may be
	 * lost.
	 */
	if (request->fs->had_role[FS_ROLE_LEADER] && request->fs->options.role == FS_ROLE_FOLLOWER)
		return request_check_leader(request);
	request_block(request);
	view_tree_settle(request->fs);
	return 0;
}

/* For the mountpoint, this also covers the other views. */
MUST_CHECK static int commit(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	int r = tree_sync(tree_of(request), inode_of(request->id), &caller, &request->err);
	if (request->id != NODE_TOP)
		return r;
	for (size_t i = 0; r == 0 && i < FS_MODULES; i++)
		if (request->fs->modules[i]->sync)
			r = request->fs->modules[i]->sync(request);
	return r < 0 ? r : engine_sync_for(request->engine, &caller, &request->err);
}

int tree_node_fsync(struct fs_request *request, uint64_t handle)
{
	(void)handle;
	int r = begin_sync(request);
	return r < 0 ? r : commit(request);
}

int tree_node_fsyncdir(struct fs_request *request)
{
	int r = begin_sync(request);
	if (r < 0 || request->datasync)
		return r < 0 ? r : commit(request);
	if (request->id == NODE_TOP && mappings_join_sync(request))
		r = mappings_write_back(request->fs);
	/* If one file fails, the others still become durable. */
	const int written = tree_write_back(tree_of(request));
	const int committed = commit(request);
	return committed < 0 ? committed : written < 0 ? written : r;
}

static bool is_overdue(void *deadline_ms)
{
	return clock_now_ms() >= *(const uint64_t *)deadline_ms;
}

int view_tree_syncfs(struct fs_request *request)
{
	if (request->fs->options.read_only || fs_only_reads(request->fs))
		return 0;
	request_block(request);
	/* The kernel has written back the mapped pages. */
	const int written = tree_flush(tree_of(request));
	int r = engine_sync_here(request->engine, &request->err);
	if (r < 0 || written < 0)
		return r < 0 ? r : written;
	uint64_t deadline_ms = clock_now_ms() + (uint64_t)SYNCFS_WAIT_MAX_S * 1000;
	const struct remote_caller caller = {.gone = is_overdue, .arg = &deadline_ms};
	r = engine_sync_for(request->engine, &caller, &request->err);
	if (r != -EINTR)
		return r;
	return reterr_set(
		&request->err, -EIO,
		"syncfs: the data is on this disk, but the bucket or the majority has not "
		"confirmed it within %d s. `sync MOUNTPOINT` waits without a limit",
		SYNCFS_WAIT_MAX_S);
}
