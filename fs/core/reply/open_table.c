/* The open-file table, and what a role change does to its entries; see open_table.h. */
#include "fs/core/reply/open_table.h"
#include "fs/core/cluster/followed.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "fs/core/core.h"
#include "fs/core/node/name_key.h"
#include "fs/core/reply/database_file.h"
#include "fs/shared/cached_pages.h"
#include "fs/shared/grants.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/locks.h"

/* Changes only between roles. */
enum open_state {
	OPEN_VALID,
	OPEN_READ_ONLY, /* opened under a leadership that has ended */
	OPEN_STALE,
};

struct open_file {
	struct handle_link link; /* first */
	uint64_t id, handle;
	uint64_t ticket;         /* as in struct opened */
	struct open_id *open_id; /* or nullptr */
	int flags;
	enum open_state state;
	bool flushes_only_locks;
	bool is_wal_index; /* a revoked -shm file of SQLite */
};

/* Without a table, a file whose view needs no handle gets this plus a serial number. */
constexpr uint64_t SERIAL_MIN = (uint64_t)0xf10c << 48;

static bool is_serial(uint64_t handle)
{
	return handle >> 48 == SERIAL_MIN >> 48;
}

void open_table_free_file(struct handle_link *link)
{
	free(link);
}

static struct open_file *file_of(uint64_t handle)
{
	return (struct open_file *)(uintptr_t)handle;
}

int open_table_add(struct fs *fs, uint64_t id, int flags, uint64_t ticket, uint64_t *handle)
{
	if (!fs->opens && *handle == 0 && !(flags & O_DIRECTORY))
		*handle = SERIAL_MIN + fs->open_serial++;
	if (!fs->opens)
		return 0;
	struct open_file *file = malloc(sizeof(*file));
	if (!file)
		return -ENOMEM;
	*file = (struct open_file){.id = id, .handle = *handle, .ticket = ticket, .flags = flags};
	int r = flags & O_DIRECTORY ? 0 : revoked_open(&fs->revoked, id, &file->open_id);
	if (r == 0 && !(flags & O_DIRECTORY))
		r = fs->grants ? grants_open(fs, id) : followed_open(fs, id);
	if (r < 0) {
		revoked_close(&fs->revoked, file->open_id);
		free(file);
		return r;
	}
	if (fs->cached_pages && open_changes(flags))
		cached_pages_add_writer(fs->cached_pages, id);
	if (fs->locks && flags & O_DIRECTORY)
		(*lock_table_directory_opens(fs->locks, id))++;
	handle_list_add(fs->opens, &file->link);
	*handle = (uintptr_t)file;
	return 0;
}

int open_table_use(const struct fs *fs, uint64_t *handle, struct reterr *err)
{
	if (!fs->opens) {
		*handle = is_serial(*handle) ? 0 : *handle;
		return 0;
	}
	const struct open_file *file = file_of(*handle);
	if (file->state == OPEN_STALE)
		return reterr_set(
			err, -ESTALE,
			"a program uses a file that it opened before the store was reopened: "
			"it must open the file again");
	*handle = file->handle;
	return 0;
}

int open_table_change(const struct fs *fs, uint64_t *handle, struct reterr *err)
{
	if (fs->opens && file_of(*handle)->state == OPEN_READ_ONLY)
		return reterr_set(
			err, -ESTALE,
			"a program writes or syncs a file that it opened before this member lost "
			"leadership: its unsynced changes may be lost");
	return open_table_use(fs, handle, err);
}

int open_table_flags(const struct fs *fs, uint64_t handle)
{
	return fs->opens ? file_of(handle)->flags : 0;
}

bool open_table_is_writer(const struct fs *fs, uint64_t handle)
{
	return fs->opens && open_changes(file_of(handle)->flags);
}

void open_table_flush_only_locks(uint64_t handle)
{
	file_of(handle)->flushes_only_locks = true;
}

bool open_table_flushes_only_locks(const struct fs *fs, uint64_t handle)
{
	return fs->opens && file_of(handle)->flushes_only_locks;
}

bool open_table_reads_zeros(const struct fs *fs, uint64_t handle)
{
	return fs->opens && file_of(handle)->is_wal_index;
}

void open_table_confirm(struct fs *fs, uint64_t handle)
{
	if (fs->cached_pages && file_of(handle)->ticket != 0)
		cached_pages_confirm(fs->cached_pages, file_of(handle)->id,
				     file_of(handle)->ticket);
}

bool open_table_remove(struct fs *fs, uint64_t *handle)
{
	if (!fs->opens)
		return true;
	struct open_file *file = file_of(*handle);
	const bool is_known = file->state != OPEN_STALE;

	if (fs->locks)
		locks_forget_handle(fs, file->id, *handle);
	if (fs->cached_pages && open_changes(file->flags))
		cached_pages_remove_writer(fs->cached_pages, file->id);
	if (fs->locks && file->flags & O_DIRECTORY)
		(*lock_table_directory_opens(fs->locks, file->id))--;
	if (!(file->flags & O_DIRECTORY)) {
		followed_close(fs, file->id, *handle);
		grants_close(fs, file->id);
	}
	*handle = file->handle;
	revoked_close(&fs->revoked, file->open_id);
	handle_list_drop(fs->opens, &file->link);
	return is_known;
}

/* Allocated nodes, except the fixed and the kept ones, were freed with the previous role. */
static struct node *lasting_node(struct fs *fs, uint64_t id)
{
	struct node *node = node_get_top(fs->nodes, id);

	if (node)
		node_unref(fs->nodes, node, 1); /* no request can drop the other references */
	return node;
}

static bool keeps_writing(struct fs *fs, uint64_t id)
{
	const struct node *node = lasting_node(fs, id);

	return fs_sends_updates(fs, id) || fs_sends_entries(fs, id) || (node && node->is_kept);
}

static bool resumes(struct fs *fs, const struct open_file *file)
{
	struct fs_request request = {.fs = fs, .engine = fs->engine, .id = file->id};

	request.node = lasting_node(fs, file->id);
	atomic_init(&request.wait.state,
		    INTERRUPT_ANSWERED); /* there is no request that could wait */
	const struct view *view = fs_view_of(fs, file->id, request.node);
	if (!view)
		return false;
	if (view->resume)
		return view->resume(&request, file->flags);
	return !view->release && !view->releasedir;
}

/* ---- Between roles. No request is being served, so no lock is needed. ----------------------- */

static bool is_of_former_leader(const struct open_file *file)
{
	return file->state == OPEN_READ_ONLY && node_kind(file->id) == NODE_TREE;
}

static int revoke_side_file(void *arg, uint64_t inode, bool is_wal_index)
{
	struct fs *fs = arg;

	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (!is_of_former_leader(file) || node_tree_inode(file->id) != inode)
			continue;
		file->is_wal_index = is_wal_index;
		revoked_add(file->open_id);
	}
	return 0;
}

/* revoked.h gives the reason. Other files keep their ids, and therefore their locks. */
static int revoke_databases(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	bool has_sqlite = false;

	for (const struct handle_link *link = fs->opens->first; link; link = link->next) {
		const struct open_file *file = (const struct open_file *)link;
		if (!is_of_former_leader(file))
			continue;
		const enum database_kind kind =
			database_kind_of(tree, node_tree_inode(file->id), file->flags);
		if (kind == DATABASE_NONE)
			continue;
		has_sqlite |= kind == DATABASE_SQLITE;
		revoked_add(file->open_id);
	}
	return has_sqlite ? database_side_files(tree, revoke_side_file, fs) : 0;
}

static void revoke_open_files(struct fs *fs, int r)
{
	struct reterr event;

	for (const struct handle_link *link = fs->opens->first; link; link = link->next) {
		const struct open_file *file = (const struct open_file *)link;
		if (is_of_former_leader(file))
			revoked_add(file->open_id);
	}
	(void)reterr_set(
		&event, r,
		"this member has lost leadership, and cannot identify open databases (%s). "
		"All open files are stale: open them again",
		strerror(-r));
	fs_report(fs, &event);
}

void open_table_resume(struct fs *fs, bool wrote, bool updates_resume)
{
	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (wrote && file->state == OPEN_VALID &&
		    !(updates_resume && keeps_writing(fs, file->id)))
			file->state = OPEN_READ_ONLY;
	}
	int r = wrote && fs->placeholder ? -EIO : revoke_databases(fs);
	if (r < 0)
		revoke_open_files(fs, r);
	if (wrote && fs->options.fence_programs)
		revoked_add_all(&fs->revoked);
	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (file->state != OPEN_STALE && !resumes(fs, file))
			file->state = OPEN_STALE;
	}
}

/* ---- When the new role serves ---------------------------------------------------------------- */

void open_table_invalidate(struct fs *fs)
{
	struct handle_list *table = fs->opens;
	size_t count = 0;

	mutex_lock(&table->lock);
	uint64_t *ids = calloc(table->count + 1, sizeof(*ids));
	if (!ids) { /* the next open of each file invalidates its pages */
		mutex_unlock(&table->lock);
		return;
	}
	for (const struct handle_link *link = table->first; link; link = link->next) {
		const struct open_file *file = (const struct open_file *)link;
		if (file->state != OPEN_VALID)
			ids[count++] = file->id;
	}
	mutex_unlock(&table->lock);
	for (size_t i = 0; i < count; i++)
		fs_invalidate_data(fs, ids[i]);
	free(ids);
}
