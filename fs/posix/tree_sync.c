/*
 * The syncs of view_tree. Each commits the log, and so all earlier metadata changes. They differ in
 * the data that they write back to the log first:
 *
 *	fsync of a file            that file's
 *	fdatasync of a directory   none, since SQLite does this at each commit
 *	fsync of a directory       that of all closed files
 *	`sync MOUNTPOINT`          that of all files, with their mapped pages; see syncers.h
 *
 * Most kernels do not pass syncfs(2) on. Without the third rule, an installer that relies on it would
 * commit names without contents when it syncs its directory.
 *
 * With writers=any, every update is committed before its reply. So a sync only sends the buffers, and
 * its handler then waits for the bucket (bucket_sync.h).
 */
#include <errno.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "engine/engine.h"
#include "fs/core/reply/database_file.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/incomplete.h"

constexpr int SYNCFS_WAIT_MAX_S = 10;

[[nodiscard]] static int begin_sync(struct fs_request *request)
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

static int fsync_shared(struct fs_request *request, uint64_t handle)
{
	const int r = buffers_flush(request, handle);

	if (r == -ECANCELED || r == -EINTR)
		return r;
	const int lost = incomplete_remove(request->fs->incomplete, inode_of(request->id), 0);
	return r < 0 ? r : lost;
}

int tree_node_fsync(struct fs_request *request, uint64_t handle)
{
	const struct remote_caller caller = request_caller(request);

	if (tree_node_is_shared(request))
		return fsync_shared(request, handle);
	int r = begin_sync(request);
	return r < 0 ? r
		     : tree_sync(tree_of(request), inode_of(request->id), &caller, &request->err);
}

/* SQLite that was built without fdatasync calls fsync instead, right after that of its journal. */
static bool is_by_sqlite(struct fs_request *request, uint64_t last_synced)
{
	return mappings_is_tracked(&request->fs->mappings, last_synced) &&
	       database_is_journal(tree_of(request), inode_of(last_synced));
}

/* A follower has nothing else to sync. */
static int sync_shared_top(struct fs_request *request)
{
	if (request->datasync || syncers_include(&request->fs->syncers, request->pid))
		return 0;
	request_block_unrepeatable(request);
	int r = buffers_drain_all(request);
	if (r == 0)
		r = mappings_write_back(request->fs);
	if (r == 0)
		r = request->fs->modules[FS_MODULE_ATOMS_IN]->sync(request);
	return r == -ECANCELED ? client_postpone(request) : r;
}

/* A failover loses no update. It can lose the leader's other changes, so their sync must fail. */
static int outlast_failover(struct fs_request *request, int r)
{
	return atomic_load(&request->fs->has_own_changes) ? r
							  : client_postpone_if_deposed(request, r);
}

static int sync_directory(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);
	const bool is_top = request->id == NODE_TOP;
	int flushed = 0;

	int r = begin_sync(request);
	if (r < 0)
		return r;
	const uint64_t last_synced = syncers_take_file(&request->fs->syncers, request->pid);
	const bool names_only = request->datasync || is_by_sqlite(request, last_synced);
	if (is_top && !names_only && !syncers_include(&request->fs->syncers, request->pid))
		flushed = view_tree_flush(request->fs);
	r = names_only ? tree_sync(tree_of(request), inode_of(request->id), &caller, &request->err)
		       : tree_sync_closed(tree_of(request), &caller, &request->err);
	/* Any sync of the mountpoint also covers the other views. */
	for (size_t i = 0; r == 0 && is_top && i < FS_MODULES; i++)
		if (request->fs->modules[i]->sync)
			r = request->fs->modules[i]->sync(request);
	if (r == 0 && is_top)
		r = engine_sync_for(request->engine, &caller, &request->err);
	return r < 0 ? r : flushed;
}

int tree_node_fsyncdir(struct fs_request *request)
{
	if (!tree_node_is_shared(request))
		return sync_directory(request);
	if (request->id != NODE_TOP)
		return 0;
	return fs_follows(request->fs) ? sync_shared_top(request)
				       : outlast_failover(request, sync_directory(request));
}

static int sync_filesystem(struct fs_request *request)
{
	request_block(request);
	/* The kernel has written back the mapped pages. */
	const int written = tree_flush(tree_of(request));
	int r = engine_sync_here(request->engine, &request->err);
	if (r < 0 || written < 0)
		return r < 0 ? r : written;
	uint64_t deadline_ms = clock_now_ms() + (uint64_t)SYNCFS_WAIT_MAX_S * 1000;
	const struct remote_caller caller = {.gone = waiting_is_past, .arg = &deadline_ms};
	r = engine_sync_for(request->engine, &caller, &request->err);
	if (r != -EINTR)
		return r;
	return reterr_set(
		&request->err, -EIO,
		"syncfs: the data is on this disk, but the bucket or the majority has not "
		"confirmed it within %d s. `sync MOUNTPOINT` waits without a limit",
		SYNCFS_WAIT_MAX_S);
}

int view_tree_syncfs(struct fs_request *request)
{
	const int drained = buffers_drain_all(request);

	if (drained < 0 || request->fs->options.read_only || fs_only_reads(request->fs))
		return drained;
	return outlast_failover(request, sync_filesystem(request));
}
