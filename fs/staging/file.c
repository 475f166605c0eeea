/*
 * Content and attributes of staged files. A file can outlive its name and the module, so it holds a
 * reference to its directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "fs/core/cluster/change.h"
#include "fs/fuse/process.h"
#include "fs/staging/internal.h"

static bool writes(int flags)
{
	return (flags & O_ACCMODE) != O_RDONLY;
}

void staging_name_set_file(struct staging_name *name, struct staging_file *file)
{
	if (name->file)
		name->file->name = nullptr;
	name->file = file;
	if (file)
		file->name = name;
}

void staging_unref(struct staging *dir)
{
	if (atomic_fetch_sub(&dir->refs, 1) > 1)
		return;
	mutex_done(&dir->lock);
	free(dir);
}

/* After the last reference. */
static void file_free(struct node *node)
{
	struct staging_file *file = staging_file_of(node);
	mutex_lock(&file->dir->lock);
	if (file->name)
		staging_name_set_file(file->name, nullptr);
	mutex_unlock(&file->dir->lock);
	blob_done(&file->content);
	mutex_done(&file->content_lock);
	staging_unref(file->dir);
	free(file);
}

int staging_file_new(struct fs_request *request, struct staging *dir, mode_t mode,
		     struct staging_file **ret)
{
	struct staging_file *file = calloc(1, sizeof(*file));
	if (!file)
		return -ENOMEM;
	file->node.ephemeral = dir->options.ephemeral;
	file->dir = dir;
	file->content = (struct blob){.engine = request->engine, .size_max = dir->options.size_max};
	file->mode = mode & 0777;
	file->uid = request->uid;
	file->gid = request->gid;
	file->mtime_ns = clock_wall_ns();
	mutex_init(&file->content_lock, "fs.staging.content");
	int r = node_add(fs_nodes(request->fs), &file->node, dir->options.file, file_free);
	if (r < 0) {
		mutex_done(&file->content_lock);
		free(file);
		return r;
	}
	atomic_fetch_add(&dir->refs, 1);
	*ret = file;
	return 0;
}

static void move_copy(struct staging_file *file, enum staging_copy from, enum staging_copy to)
{
	(void)atomic_compare_exchange_strong(&file->copy, &from, to);
}

static void add_writer(struct staging_file *file, uint64_t handle, int flags)
{
	mutex_assert_held(&file->dir->lock);
	if (file->writers++ > 0 && file->opener != handle)
		file->is_shared = true;
	file->opener = handle;
	if ((flags & (O_APPEND | O_TRUNC)) == O_APPEND && file->copy == STAGING_COPY_INTACT)
		file->is_log = true;
	/* The other writer may have been killed since staging_file_reopen(). */
	move_copy(file, STAGING_COPY_ABORTED, STAGING_COPY_REOPENED);
}

static void remove_writer(struct staging_file *file)
{
	mutex_assert_held(&file->dir->lock);
	if (--file->writers <= 1)
		file->is_shared = false;
	if (file->writers > 0)
		return;
	file->is_log = file->is_mixed = false;
	file->last_writer = 0;
}

void staging_file_opened(struct fs_request *request, struct staging_file *file, int flags,
			 struct opened *ret)
{
	pid_t process;

	node_ref(&file->node, 1);
	ret->direct_io = true;
	ret->flushless = !writes(flags);
	if (!writes(flags))
		ret->handle = STAGING_READER;
	else
		ret->handle = request_process(request, &process) == 0 ? (uint64_t)process : 0;

	const bool synchronous = writes(flags) && fs_writes_synchronously(request->fs, flags);
	mutex_lock(&file->dir->lock);
	file->opens++;
	if (writes(flags)) {
		add_writer(file, ret->handle, flags);
		file->synchronous |= synchronous;
	}
	mutex_unlock(&file->dir->lock);
}

struct staging_file *staging_file_hold(struct staging_file *file)
{
	node_ref(&file->node, 1);
	mutex_lock(&file->dir->lock);
	file->opens++;
	mutex_unlock(&file->dir->lock);
	return file;
}

bool staging_file_is_open(struct staging_file *file)
{
	mutex_lock(&file->dir->lock);
	const bool is_open = file->opens > 0;
	mutex_unlock(&file->dir->lock);
	return is_open;
}

void staging_file_release(struct staging_file *file, int flags)
{
	mutex_lock(&file->dir->lock);
	invariant(file->opens > 0);
	unsigned left = --file->opens;
	if (writes(flags))
		remove_writer(file);
	struct node *dropped = left == 0 && file->name && file->name->hidden
				       ? staging_take_out(file->dir, file->name)
				       : nullptr;
	mutex_unlock(&file->dir->lock);
	if (dropped)
		node_unref(fs_nodes(file->dir->fs), dropped, 1);
	node_unref(fs_nodes(file->dir->fs), &file->node, 1); /* the request holds another */
}

void staging_file_attr(struct staging_file *file, struct stat *ret)
{
	mutex_lock(&file->dir->lock);
	attr_file(file->dir->fs, ret, file->node.id, file->mode, atomic_load(&file->size),
		  file->mtime_ns);
	ret->st_uid = file->uid;
	ret->st_gid = file->gid;
	mutex_unlock(&file->dir->lock);
	if (file->is_draft)
		ret->st_ino = file->origin.inode_number;
	ret->st_blksize = 1 << 20; /* Python and cp use it as their write size */
}

int staging_file_name(struct staging_file *file, char text[static STAGING_NAME_SIZE])
{
	mutex_lock(&file->dir->lock);
	bool named = file->name != nullptr;
	if (named)
		memcpy(text, file->name->text, STAGING_NAME_SIZE);
	mutex_unlock(&file->dir->lock);
	return named ? 0 : -ENOENT;
}

bool staging_file_shown(struct staging_file *file)
{
	mutex_lock(&file->dir->lock);
	bool shown = file->name && !file->name->hidden && file->name->node == &file->node;
	mutex_unlock(&file->dir->lock);
	return shown;
}

unsigned staging_file_writers(struct staging_file *file)
{
	mutex_lock(&file->dir->lock);
	unsigned writers = file->writers;
	mutex_unlock(&file->dir->lock);
	return writers;
}

bool staging_file_is_synchronous(struct staging_file *file)
{
	mutex_lock(&file->dir->lock);
	bool synchronous = file->synchronous;
	mutex_unlock(&file->dir->lock);
	return synchronous;
}

bool staging_file_is_inherited(const struct fs_request *request, uint64_t handle)
{
	pid_t process;
	return handle != 0 && handle != (uint64_t)request->pid &&
	       request_process(request, &process) == 0 && handle != (uint64_t)process;
}

bool staging_file_abort_if_killed(const struct fs_request *request)
{
	struct staging_file *file = staging_file_of(request->node);

	if (!process_was_killed(request->pid))
		return false;
	mutex_lock(&file->dir->lock);
	if (!file->is_shared)
		atomic_store(&file->copy, STAGING_COPY_ABORTED);
	mutex_unlock(&file->dir->lock);
	return true;
}

void staging_file_resume(struct staging_file *file)
{
	atomic_store(&file->copy, STAGING_COPY_INTACT);
}

int staging_file_check_whole(const struct staging_file *file, struct reterr *why)
{
	mutex_assert_held(&file->content_lock);
	if (file->gap.error < 0)
		return reterr_set(why, file->gap.error, "a write at byte %" PRIu64 " has failed",
				  file->gap.start);
	if (atomic_load(&file->copy) != STAGING_COPY_INTACT)
		return reterr_set(why, -EIO, "its writer was killed");
	return 0;
}

int staging_file_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	staging_file_attr(staging_file_of(request->node), &ret->attr);
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

[[nodiscard]] static int resize(struct fs_request *request, struct staging_file *file,
				uint64_t size)
{
	if (size == 0)
		move_copy(file, STAGING_COPY_ABORTED, STAGING_COPY_REOPENED);
	request_block(request);
	mutex_lock(&file->content_lock);
	int r = blob_truncate(&file->content, size);
	if (r == 0) {
		file->unloaded = false;
		file->is_overwritten = true;
		file->was_emptied |= size == 0;
		file->changes++;
		if (size <= file->gap.start)
			file->gap = (struct staging_gap){};
		atomic_store(&file->size, size);
		mutex_lock(&file->dir->lock);
		file->mtime_ns = clock_wall_ns();
		mutex_unlock(&file->dir->lock);
	}
	mutex_unlock(&file->content_lock);
	return r;
}

int staging_file_setattr(struct fs_request *request, const uint64_t *handle,
			 const struct setting *setting, struct entry *ret)
{
	struct staging_file *file = staging_file_of(request->node);

	if (setting->valid & SET_SIZE) {
		if (setting->attr.st_size < 0)
			return -EINVAL;
		int r = resize(request, file, (uint64_t)setting->attr.st_size);
		if (r < 0)
			return r;
	}
	/* The kernel has checked the caller's permission (default_permissions). */
	mutex_lock(&file->dir->lock);
	if (setting->valid & SET_MODE)
		file->mode = setting->attr.st_mode & 0777;
	if (setting->valid & SET_UID)
		file->uid = setting->attr.st_uid;
	if (setting->valid & SET_GID)
		file->gid = setting->attr.st_gid;
	if (setting->valid & SET_MTIME)
		file->mtime_ns = attr_ns_of(&setting->attr.st_mtim);
	mutex_unlock(&file->dir->lock);
	return staging_file_getattr(request, handle, ret);
}

int staging_file_reopen(struct fs_request *request, struct staging_file *file, int flags)
{
	if (writes(flags))
		move_copy(file, STAGING_COPY_ABORTED, STAGING_COPY_REOPENED);
	return flags & O_TRUNC ? resize(request, file, 0) : 0;
}

int staging_file_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct staging_file *file = staging_file_of(request->node);
	int r = writes(flags) ? change_check(request) : 0;
	if (r == 0)
		r = staging_file_reopen(request, file, flags);
	if (r < 0)
		return r;
	staging_file_opened(request, file, flags, ret);
	return 0;
}

int staging_file_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		      uint64_t offset, struct slice *ret)
{
	struct staging_file *file = staging_file_of(request->node);
	size_t n = 0;

	request_block(request);
	mutex_lock(&file->content_lock);
	int r = blob_read(&file->content, data, size, offset, &n);
	mutex_unlock(&file->content_lock);
	*ret = (struct slice){.data = data, .size = n};
	return r;
}

/* A failed write widens GAP, and a successful retry closes it from its start. */
static void update_gap(struct staging_gap *gap, uint64_t start, uint64_t end, int error)
{
	if (error < 0) {
		if (gap->error == 0 || start < gap->start)
			gap->start = start;
		if (end > gap->end)
			gap->end = end;
		gap->error = error;
	} else if (start <= gap->start && gap->start < end) {
		gap->start = end;
		if (gap->start >= gap->end)
			*gap = (struct staging_gap){};
	}
}

int staging_file_write(struct fs_request *request, uint64_t, int flags, const void *data,
		       size_t size, uint64_t offset)
{
	struct staging_file *file = staging_file_of(request->node);

	move_copy(file, STAGING_COPY_REOPENED, STAGING_COPY_INTACT);
	waiting_lock(&file->content_lock);
	/* The caller was killed during a wait, so the kernel may have given OFFSET to another appender. */
	if (request_interrupted(request)) {
		mutex_unlock(&file->content_lock);
		return -EINTR;
	}
	/* The kernel's OFFSET can be from before or after another process's open with O_TRUNC. */
	if (flags & O_APPEND && file->gap.error == 0)
		offset = file->content.size;
	int r = file->dir->options.admit(request, offset + size);
	if (r == 0 && !blob_reserve_memory(&file->content, offset + size))
		request_block_unrepeatable(request);
	if (r == 0)
		r = blob_write(&file->content, data, size, offset);
	file->changes++;
	file->is_overwritten |= !(flags & O_APPEND);
	update_gap(&file->gap, offset, offset + size, r);
	atomic_store(&file->size, file->content.size);
	mutex_unlock(&file->content_lock);

	mutex_lock(&file->dir->lock);
	file->mtime_ns = clock_wall_ns();
	mutex_unlock(&file->dir->lock);
	if (r == -EFBIG)
		reterr_set(&request->err, r, "the file exceeds the limit of %llu bytes",
			   (unsigned long long)file->content.size_max);
	else if (r < 0)
		reterr_set(&request->err, r, "%zu bytes for %s cannot be staged: %s", size,
			   file->node.view->name, strerror(-r));
	return r;
}
