#include "fs/core/open_table.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "fs/core/core.h"
#include "fs/core/database_file.h"

/* It changes between two roles only. */
enum open_state {
	OPEN_WHOLE,
	OPEN_READS, /* it was open while this member wrote, and that has ended */
	OPEN_STALE,
};

struct open_file {
	struct handle_link link; /* first */
	uint64_t id, handle;
	int flags;
	enum open_state state;
	bool is_wal_index; /* of SQLite, and retired */
};

void open_table_free_file(struct handle_link *link)
{
	free(link);
}

static struct open_file *file_of(uint64_t handle)
{
	return (struct open_file *)(uintptr_t)handle;
}

int open_table_add(struct fs *fs, uint64_t id, int flags, uint64_t *handle)
{
	if (!fs->opens)
		return 0;
	struct open_file *file = malloc(sizeof(*file));
	if (!file)
		return -ENOMEM;
	*file = (struct open_file){.id = id, .handle = *handle, .flags = flags};
	handle_list_add(fs->opens, &file->link);
	*handle = (uintptr_t)file;
	return 0;
}

int open_table_use(const struct fs *fs, uint64_t *handle, struct reterr *err)
{
	if (!fs->opens)
		return 0;
	const struct open_file *file = file_of(*handle);
	if (file->state == OPEN_STALE)
		return reterr_set(err, -ESTALE,
				  "a program uses a file that it has opened before the store was "
				  "opened anew: it has to open the file again");
	*handle = file->handle;
	return 0;
}

int open_table_change(const struct fs *fs, uint64_t *handle, struct reterr *err)
{
	if (fs->opens && file_of(*handle)->state == OPEN_READS)
		return reterr_set(
			err, -ESTALE,
			"a program changes or syncs a file that it has opened before this "
			"member of the cluster stopped writing: what it had not synced "
			"then may be lost");
	return open_table_use(fs, handle, err);
}

bool open_table_reads_zeros(const struct fs *fs, uint64_t handle)
{
	return fs->opens && file_of(handle)->is_wal_index;
}

bool open_table_remove(struct fs *fs, uint64_t *handle)
{
	if (!fs->opens)
		return true;
	struct open_file *file = file_of(*handle);
	const bool is_known = file->state != OPEN_STALE;

	*handle = file->handle;
	handle_list_drop(fs->opens, &file->link);
	return is_known;
}

/* Allocated nodes have gone with the last role, but for the fixed ones. */
static bool resumes(struct fs *fs, const struct open_file *file)
{
	struct fs_request request = {.fs = fs, .engine = fs->engine, .id = file->id};

	if (file->id < NODE_FIXED_MAX)
		request.node = node_get(fs->nodes, file->id);
	atomic_init(&request.wait.state,
		    INTERRUPT_ANSWERED); /* there is no request that could wait */
	const struct view *view = fs_view_of(fs, file->id, request.node);
	if (!view)
		return false;
	if (view->resume)
		return view->resume(&request, file->flags);
	return !view->release && !view->releasedir;
}

/* ---- Between two roles. Nobody opens or closes meanwhile, so these take no lock. -------------- */

static bool is_of_earlier_writer(const struct open_file *file)
{
	return file->state == OPEN_READS && node_kind(file->id) == NODE_TREE;
}

static int retire_side_file(void *arg, uint64_t inode, bool is_wal_index)
{
	struct fs *fs = arg;

	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (!is_of_earlier_writer(file) || node_tree_inode(file->id) != inode)
			continue;
		file->is_wal_index = is_wal_index;
		int r = revoked_add(&fs->revoked, file->id);
		if (r < 0)
			return r;
	}
	return 0;
}

/* retired.h says why. Other files keep their ids, and so their locks. */
static int retire_databases(struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	bool has_sqlite = false;

	for (const struct handle_link *link = fs->opens->first; link; link = link->next) {
		const struct open_file *file = (const struct open_file *)link;
		if (!is_of_earlier_writer(file))
			continue;
		const enum database_kind kind =
			database_kind_of(tree, node_tree_inode(file->id), file->flags);
		if (kind == DATABASE_NONE)
			continue;
		has_sqlite |= kind == DATABASE_SQLITE;
		int r = revoked_add(&fs->revoked, file->id);
		if (r < 0)
			return r;
	}
	return has_sqlite ? database_side_files(tree, retire_side_file, fs) : 0;
}

static void report_all_retired(struct fs *fs, int r)
{
	struct reterr event;

	(void)reterr_set(
		&event, r,
		"this member has stopped writing, and cannot tell which open files belong to databases (%s). "
		"So all open files and working directories are stale: open them again",
		strerror(-r));
	fs_report(fs, &event);
}

void open_table_resume(struct fs *fs, bool wrote)
{
	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (wrote && file->state == OPEN_WHOLE)
			file->state = OPEN_READS;
	}
	int r = wrote && fs->placeholder ? -EIO : retire_databases(fs);
	if (r < 0)
		report_all_retired(fs, r);
	if (r < 0 || (wrote && fs->options.fence_programs))
		revoked_add_all(&fs->revoked);
	for (struct handle_link *link = fs->opens->first; link; link = link->next) {
		struct open_file *file = (struct open_file *)link;
		if (file->state != OPEN_STALE && !resumes(fs, file))
			file->state = OPEN_STALE;
	}
}

/* ---- When the new role serves ---------------------------------------------------------------- */

void open_table_forget_data(struct fs *fs)
{
	struct handle_list *table = fs->opens;
	size_t count = 0;

	pthread_mutex_lock(&table->lock);
	uint64_t *ids = calloc(table->count + 1, sizeof(*ids));
	if (!ids) { /* the next open of each file drops its bytes */
		pthread_mutex_unlock(&table->lock);
		return;
	}
	for (const struct handle_link *link = table->first; link; link = link->next) {
		const struct open_file *file = (const struct open_file *)link;
		if (file->state != OPEN_WHOLE)
			ids[count++] = file->id;
	}
	pthread_mutex_unlock(&table->lock);
	for (size_t i = 0; i < count; i++)
		fs_forget_data(fs, ids[i]);
	free(ids);
}
