/*
 * Exports into a directory. Each system call names one component below an open directory and follows
 * no symbolic link, so nothing lands outside, and paths may have any length. A new directory is
 * private until it is complete. One that existed keeps its attributes.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/export/attributes.h"
#include "admin/export/partial.h"
#include "admin/export/resume.h"
#include "admin/export/sink.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"

struct level {
	int fd;
	dev_t device;
	bool is_new;
};

struct directory {
	struct sink sink;
	struct partial partial;
	struct resume resume;
	int flushed; /* the result of flushing the files */
	struct level top;
	struct level *levels; /* the open directories below TOP */
	size_t depth, capacity;
	int file;     /* the regular file being written, or -1 */
	uint64_t end; /* of the last write to it */
};

static struct directory *directory_of(struct sink *sink)
{
	return (struct directory *)sink;
}

static struct level *current(struct directory *out)
{
	return out->depth > 0 ? &out->levels[out->depth - 1] : &out->top;
}

/* Explains R, if it is an error, and returns it. */
static int outcome(struct sink *sink, int r, struct reterr *err)
{
	if (r >= 0)
		return r;
	if (r == -ENOSPC || r == -EDQUOT || r == -ENOTCONN)
		sink->broken = true;
	if (r == -ENOTDIR)
		return reterr_set(err, r,
				  "a file or symbolic link is in its place; move that away");
	if (r == -EISDIR)
		return reterr_set(err, r, "a directory is in its place; move that away");
	return reterr_set(err, r, "cannot write it: %s", strerror(-r));
}

/* ---- Directories ----------------------------------------------------------------------------- */

static int level_open(int at, const char *name, int flags, struct level *ret)
{
	struct stat st;

	bool is_new = mkdirat(at, name, RESUME_DIRECTORY_MODE) == 0;
	if (!is_new && errno != EEXIST)
		return -errno;
	CLEANUP(fd_close) int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
	if (fd < 0 || fstat(fd, &st) < 0)
		return -errno;
	is_new = is_new || (st.st_mode & (S_ISVTX | ACCESSPERMS)) == RESUME_DIRECTORY_MODE;
	if (is_new)
		attributes_disinherit(&(struct new_file){.fd = fd});
	*ret = (struct level){.fd = fd_take(&fd), .device = st.st_dev, .is_new = is_new};
	return 0;
}

static int directory_enter(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct directory *out = directory_of(sink);

	if (!*entry->path)
		return 0;
	int r = array_reserve(&out->levels, &out->capacity, out->depth + 1, sizeof(*out->levels));
	if (r == 0)
		r = level_open(current(out)->fd, entry->name, O_NOFOLLOW, &out->levels[out->depth]);
	if (r == 0)
		out->depth++;
	return outcome(sink, r, err);
}

/*
 * Flushes the filesystem of the current directory. Linux does not pass syncfs(2) on to a FUSE daemon,
 * but in protofs the fsync of a directory covers all files that were closed before it.
 */
static void flush(struct directory *out)
{
	const int fd = current(out)->fd;

	if (syncfs(fd) < 0 || (fsync(fd) < 0 && errno != EINVAL))
		out->flushed = -errno;
}

static bool is_in_mountpoint(struct directory *out)
{
	const struct level *parent = out->depth > 1 ? &out->levels[out->depth - 2] : &out->top;

	return current(out)->device != parent->device;
}

static int directory_leave(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct directory *out = directory_of(sink);
	const struct new_file file = {.fd = current(out)->fd};

	if (out->depth == 0 || is_in_mountpoint(out))
		flush(out);
	if (out->depth == 0) /* later, removing the marker would change the top's times */
		resume_end(&out->resume, file.fd);
	const bool exact = !current(out)->is_new || attributes_apply(&file, entry, err);
	if (out->depth > 0)
		fd_close(&out->levels[--out->depth].fd);
	return exact ? 0 : SINK_INEXACT;
}

/* ---- Other files ----------------------------------------------------------------------------- */

static int create_hard_link(struct directory *out, const char *path)
{
	CLEANUP(fd_close) int opened = -1;
	char name[TREE_NAME_MAX + 1];
	int at = out->top.fd;

	for (const char *slash; (slash = strchr(path, '/')); path = slash + 1) {
		(void)snprintf(name, sizeof(name), "%.*s", (int)(slash - path), path);
		at = openat(at, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		if (at < 0)
			return -errno;
		fd_close(&opened);
		opened = at;
	}
	return io_link(at, path, current(out)->fd, out->partial.name);
}

static int create(struct directory *out, const struct export_entry *entry)
{
	const mode_t type = entry->attr.mode & S_IFMT, mode = S_IRUSR | S_IWUSR;
	const char *name = out->partial.name;
	const int at = current(out)->fd;

	if (entry->same_as)
		return create_hard_link(out, entry->same_as);
	if (type == S_IFLNK)
		return symlinkat((const char *)entry->target.data, at, name) < 0 ? -errno : 0;
	if (type != S_IFREG)
		return mknodat(at, name, type | mode, entry->attr.device) < 0 ? -errno : 0;
	out->end = 0;
	out->file = openat(at, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
	return out->file < 0 ? -errno : 0;
}

static int directory_begin(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct directory *out = directory_of(sink);

	int r = partial_check(&out->partial, current(out)->fd, entry->name);
	if (r == -EEXIST && resume_has_file(&out->resume, current(out)->fd, entry))
		return -EALREADY;
	if (r < 0)
		return outcome(sink, r, err);
	r = create(out, entry);
	if (r == -EEXIST) { /* the temporary file of a killed export */
		partial_discard(&out->partial, current(out)->fd);
		r = create(out, entry);
	}
	return outcome(sink, r, err);
}

static int directory_write(struct sink *sink, struct slice data, uint64_t offset,
			   struct reterr *err)
{
	struct directory *out = directory_of(sink);

	if (offset != out->end && lseek(out->file, (off_t)offset, SEEK_SET) < 0)
		return outcome(sink, -errno, err);
	out->end = offset + data.size;
	return outcome(sink, fd_write(out->file, data.data, data.size), err);
}

static void directory_abort(struct sink *sink)
{
	struct directory *out = directory_of(sink);

	fd_close(&out->file);
	partial_discard(&out->partial, current(out)->fd);
}

/* Sets size and attributes, and closes the file. Returns as commit does. */
static int complete(struct directory *out, const struct export_entry *entry, struct reterr *err)
{
	const bool is_open = out->file >= 0;
	const struct new_file file = {.fd = is_open ? out->file : current(out)->fd,
				      .name = is_open ? nullptr : out->partial.name};

	if (is_open && out->end < entry->attr.size &&
	    ftruncate(out->file, (off_t)entry->attr.size) < 0)
		return -errno;
	if (!current(out)->is_new)
		attributes_disinherit(&file);
	const bool exact = attributes_apply(&file, entry, err);
	if (is_open && close(fd_take(&out->file)) < 0)
		return -errno;
	return exact ? 0 : SINK_INEXACT;
}

static int directory_commit(struct sink *sink, const struct export_entry *entry, struct reterr *err)
{
	struct directory *out = directory_of(sink);

	const int completed = entry->same_as ? 0 : complete(out, entry, err);
	int r = completed < 0 ? completed
			      : partial_publish(&out->partial, current(out)->fd, entry->name);
	if (r == 0)
		return completed;
	directory_abort(sink);
	return outcome(sink, r, err);
}

/* ---- Opening and closing --------------------------------------------------------------------- */

static int directory_finish(struct sink *sink, struct reterr *err)
{
	struct directory *out = directory_of(sink);

	flush(out);
	const int r = out->flushed;
	return r < 0 ? reterr_set(err, r, "cannot flush the destination: %s", strerror(-r)) : 0;
}

static void directory_close(struct sink *sink)
{
	struct directory *out = directory_of(sink);

	while (out->depth > 0)
		fd_close(&out->levels[--out->depth].fd);
	resume_end(&out->resume, out->top.fd);
	fd_close(&out->top.fd);
	free(out->levels);
	free(out);
}

static const struct sink_ops directory_ops = {
	.enter = directory_enter,
	.leave = directory_leave,
	.begin = directory_begin,
	.write = directory_write,
	.commit = directory_commit,
	.abort = directory_abort,
	.finish = directory_finish,
	.close = directory_close,
};

int sink_directory_open(const char *path, uint64_t id, bool overwrite, struct sink **ret,
			struct reterr *err)
{
	struct directory *out = malloc(sizeof(*out));
	if (!out)
		return reterr_set(err, -ENOMEM, "out of memory");
	*out = (struct directory){.sink.ops = &directory_ops, .top.fd = -1, .file = -1};
	int r = level_open(AT_FDCWD, path, 0, &out->top);
	if (r < 0) {
		free(out);
		return reterr_set(err, r, "cannot write to '%s': %s", path, strerror(-r));
	}
	r = resume_begin(out->top.fd, id, &out->resume, err);
	if (r < 0) {
		directory_close(&out->sink);
		return r;
	}
	/* Without the marker's lock, the same export could run twice. */
	partial_init(&out->partial, out->resume.marker >= 0 ? id : clock_wall_ns(), overwrite);
	*ret = &out->sink;
	return 0;
}
