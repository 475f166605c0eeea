/* Recognizes databases by the names of their files; see database_guard.h. */
#include "fs/database_guard.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>

#include "fs/core/core.h"
#include "fs/core/reply/database_file.h"
#include "fs/core/reply/open_table.h"
#include "fs/fuse/process.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/locks.h"
#include "tree/tree.h"

/* ---- Shared memory --------------------------------------------------------------------------- */

/* FUSE does not report mmap(2). But these programs lock one byte of the file just before. */
static const struct mapper {
	uint64_t byte;
	const char *suffix, *program, *advice;
} mappers[] = {
	{128, "-shm", "SQLite's WAL mode", ", or use PRAGMA journal_mode=DELETE"},
	{0, "lock.mdb", "LMDB", ""},
	{0, "-lock", "LMDB", ""},
};

static bool ends_with(const struct buf *path, const char *suffix)
{
	const size_t size = strlen(suffix);

	return path->size >= size && memcmp(path->data + path->size - size, suffix, size) == 0;
}

/* Whether LOCK announces that its caller maps the file. PATH is empty, or the file's. */
static bool announces(struct fs_request *request, const struct mapper *mapper,
		      const struct file_lock *lock, struct buf *path)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);

	if (lock->mode == LOCK_MODE_NONE || lock->first != mapper->byte ||
	    lock->last != mapper->byte)
		return false;
	return (path->size > 0 || tree_path(tree, node_tree_inode(request->id), path) == 0) &&
	       ends_with(path, mapper->suffix);
}

static int refuse(const struct mapper *mapper, uint32_t holder, const struct buf *path,
		  struct reterr *err)
{
	return reterr_set(err, -ENODEV,
			  "%s works on one member at a time, and member %" PRIu32
			  " has '%.*s' open: close the database there%s",
			  mapper->program, holder, (int)path->size, (const char *)path->data,
			  mapper->advice);
}

void database_guard_note_lock(struct fs_request *request, const struct file_lock *lock)
{
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};
	struct reterr event;

	for (size_t i = 0; i < ARRAY_SIZE(mappers); i++) {
		const uint32_t holder = lock->first == mappers[i].byte ? locks_token_holder(request)
								       : 0;
		if (holder == 0 || !announces(request, &mappers[i], lock, &path))
			continue;
		(void)refuse(&mappers[i], holder, &path, &event);
		fs_report(request->fs, &event);
	}
}

/*
 * A connection in WAL mode never unlocks the database, and reads it together with the log, so no pin
 * helps. The database's first lock comes first, but only the index reveals an encrypted one.
 */
static int refuse_wal_mode(struct fs_request *request, const struct file_lock *lock)
{
	constexpr uint64_t pending_byte = 1 << 30;
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};

	if (lock->mode == LOCK_MODE_NONE ||
	    (lock->first != pending_byte && lock->first != mappers[0].byte))
		return 0;
	workers_block();
	if (lock->first == pending_byte
		    ? !database_is_in_wal_mode(fs_state(request->fs, FS_MODULE_TREE),
					       node_tree_inode(request->id))
		    : !announces(request, &mappers[0], lock, &path))
		return 0;
	return reterr_set(&request->err, -ENODEV,
			  "SQLite's WAL mode cannot be read on a follower or replica: "
			  "query a snapshot, or use PRAGMA journal_mode=DELETE");
}

/* LMDB needs no such check, since it maps its lock file only with O_RDWR. */
int database_guard_admit_reader(struct fs_request *request, const struct file_lock *lock)
{
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};
	const struct mapper *sqlite = &mappers[0];

	if (!request->fs->locks)
		return fs_follows(request->fs) && node_kind(request->id) == NODE_TREE
			       ? refuse_wal_mode(request, lock)
			       : 0;
	if (lock->first != sqlite->byte || lock_table_inode(request->id) == 0 ||
	    open_table_is_writer(request->fs, lock->handle))
		return 0;
	workers_block(); /* the lock itself decides which signals interrupt it */
	if (!announces(request, sqlite, lock, &path))
		return 0;
	const int r = locks_take_token(request, request->id, lock->handle);
	return r == -EAGAIN ? refuse(sqlite, locks_token_holder(request), &path, &request->err) : r;
}

/* ---- PostgreSQL ------------------------------------------------------------------------------ */

static bool is_pid_file(const struct fs_request *request, const char *name)
{
	return request->fs->locks && strcmp(name, "postmaster.pid") == 0 &&
	       fs_is_shared(request->fs);
}

/* Tools that copy the file open it only for writing. */
static bool starts_unsupervised(const struct fs_request *request, int flags)
{
	return (flags & (O_ACCMODE | O_EXCL)) == (O_RDWR | O_EXCL) &&
	       !programs_have_run(&request->fs->programs);
}

int database_guard_create(struct fs_request *request, const char *name, int flags)
{
	if (!is_pid_file(request, name) || !starts_unsupervised(request, flags))
		return 0;
	return reterr_set(&request->err, -EPERM,
			  "with writers=any, PostgreSQL would not notice a server on another "
			  "member: start it, and initdb, through `protofs run`");
}

/* A server's file begins with "PID\n/DIRECTORY". That of initdb, which does not linger, has -PID. */
static bool names_server(const char *data, size_t size)
{
	size_t digits = 0;

	while (digits < size && data[digits] >= '0' && data[digits] <= '9')
		digits++;
	return digits > 0 && size - digits > 2 && memcmp(data + digits, "\n/", 2) == 0;
}

int database_guard_write(struct fs_request *request, uint64_t handle, const char *data, size_t size)
{
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};
	struct fs *fs = request->fs;

	if (!fs->options.cluster || fs->options.fence_programs ||
	    node_kind(request->id) != NODE_TREE || !names_server(data, size) ||
	    !starts_unsupervised(request, open_table_flags(fs, handle)))
		return 0;
	request_block(request);
	const int r = tree_path(fs_state(fs, FS_MODULE_TREE), node_tree_inode(request->id), &path);
	if (r < 0 || !ends_with(&path, "postmaster.pid"))
		return r == -ENOENT ? 0 : r;
	return reterr_set(
		&request->err, -EPERM,
		"a PostgreSQL server that outlives a failover would destroy its database: "
		"start it through `protofs run`, or mount every member with -o fence_programs");
}

/* Whether the caller may be a PostgreSQL that takes a running server's file NAME for a leftover. */
static bool may_be_starting(struct fs_request *request, const char *name)
{
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	const uint64_t directory = request->id == NODE_TOP ? TREE_TOP
							   : node_tree_inode(request->id);
	struct tree_attr attr;
	char head[32];
	size_t size = 0;
	pid_t process;

	if (request_process(request, &process) == 0 && !process_is_named(process, "postgres") &&
	    !process_is_named(process, "postmaster"))
		return false;
	request_block_unrepeatable(request);
	return tree_lookup(tree, directory, name, &attr) == 0 && S_ISREG(attr.mode) &&
	       (tree_read(tree, attr.inode, head, sizeof(head), 0, &size) < 0 ||
		names_server(head, size));
}

int database_guard_remove(struct fs_request *request, const char *name)
{
	if (!is_pid_file(request, name) || request->fs->options.role != FS_ROLE_FOLLOWER ||
	    !may_be_starting(request, name))
		return 0;
	return reterr_set(&request->err, -EPERM,
			  "PostgreSQL may be running on the leader, so no server here can "
			  "remove its postmaster.pid. Start it through `protofs run`");
}
