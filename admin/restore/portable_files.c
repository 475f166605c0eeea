/* The walk follows no symbolic link. An error of the tree ends it, while one of the copy does not. */
#include "admin/restore/portable_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/hash_table.h"
#include "base/os/dir_iter.h"
#include "base/text/utf8.h"
#include "fs/core/files/xattr.h"
#include "process/log.h"
#include "process/progress.h"

#define AUXILIARY PORTABLE_DATA "/space"

constexpr int UNREADABLE = 1; /* a result: the flaw has been reported */
constexpr int READ_SIZE = 1 << 20;
constexpr int DEPTH_MAX = 1024; /* bounds the stack */
constexpr int PATH_SIZE = (DEPTH_MAX + 2) * (NAME_MAX + 1);
constexpr int OPEN_FLAGS = O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC;

struct file_origin {
	uint64_t inode, parent;
	size_t name; /* an offset in portable_files.names */
};

/* A file of the copy that has several names. */
struct linked {
	struct hash_link link;
	uint64_t key[2]; /* its device and inode number */
	uint64_t inode;  /* in the tree */
};

struct walk {
	const struct portable_copy *copy;
	struct restore_from *from;
	struct tree *tree;
	struct portable_files *files; /* nullptr: the data is copied too */
	struct hash_table linked;
	unsigned depth;
	char path[PATH_SIZE]; /* of the current file, below the top */
	char names[XATTR_LIST_MAX], data[READ_SIZE];
};

/* The file NAME in the directory AT of the copy. */
struct file {
	int at;
	const char *name;
	int fd; /* of a regular file or a directory; else -1 */
	struct stat st;
	uint64_t parent, inode; /* in the tree */
};

/* Reports a loss in the current file. */
static int report(struct walk *walk, const char *part, const char *why)
{
	CLEANUP(buf_done) struct buf path = {.max = SIZE_MAX};

	if (utf8_append_escaped(&path, *walk->path ? walk->path : ".") < 0 ||
	    buf_append(&path, "", 1) < 0)
		return -ENOMEM;
	restore_from_flaw(walk->from, RESTORE_FLAW_LOSS, "cannot read %s'%.380s': %s", part,
			  (const char *)path.data, why);
	return 0;
}

/* Returns UNREADABLE, or R if the copy is not to blame. */
static int unreadable(struct walk *walk, const char *part, int r)
{
	if (r == -ENOMEM || r == -EMFILE || r == -ENFILE)
		return r;
	r = report(walk, part, strerror(-r));
	return r < 0 ? r : UNREADABLE;
}

/* ---- Attributes ------------------------------------------------------------------------------ */

static int64_t time_ns_of(struct timespec time)
{
	const int64_t second_ns = SECOND_NS, limit = INT64_MAX / second_ns;

	if (time.tv_sec >= limit || time.tv_sec < -limit)
		return time.tv_sec < 0 ? INT64_MIN : INT64_MAX;
	return time.tv_sec * second_ns + time.tv_nsec;
}

struct tree_attr portable_files_attr(const struct stat *st, bool for_store)
{
	struct tree_attr attr = {.mode = st->st_mode,
				 .uid = st->st_uid,
				 .gid = st->st_gid,
				 .size = (uint64_t)st->st_size,
				 .atime_ns = time_ns_of(st->st_atim),
				 .mtime_ns = time_ns_of(st->st_mtim)};

	if (for_store && geteuid() != 0 && geteuid() != attr.uid) {
		attr.uid = geteuid();
		attr.mode &= ~(uint32_t)(S_ISUID | S_ISGID);
	}
	return attr;
}

/* Gets the attribute NAME, or the list if that is nullptr. Returns its size, or -errno. */
static int get_xattr(const struct file *file, const char *name, char *data, size_t size)
{
	char path[NAME_MAX + 32];
	ssize_t got;

	if (file->fd >= 0) {
		got = name ? fgetxattr(file->fd, name, data, size)
			   : flistxattr(file->fd, data, size);
	} else {
		(void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", file->at, file->name);
		got = name ? lgetxattr(path, name, data, size) : llistxattr(path, data, size);
	}
	return got < 0 ? -errno : (int)got;
}

static int copy_xattrs(struct walk *walk, const struct file *file)
{
	const int total = get_xattr(file, nullptr, walk->names, sizeof(walk->names));
	int r = 0;

	if (total < 0)
		return total == -ENOTSUP ? 0 : unreadable(walk, "the attributes of ", total);
	for (const char *name = walk->names; r == 0 && name < walk->names + total;
	     name += strlen(name) + 1) {
		if (xattr_is_ours(name) || !xattr_is_supported(name))
			continue;
		const int size = get_xattr(file, name, walk->data, TREE_XATTR_MAX);
		r = size < 0 ? unreadable(walk, "an attribute of ", size)
			     : tree_setxattr(walk->tree, file->inode, name, walk->data,
					     (size_t)size, 0);
	}
	return r;
}

/* Comes last: a directory must not pass its group or its default ACL on to the files of the copy. */
static int copy_attributes(struct walk *walk, const struct file *file)
{
	struct tree_attr wanted = portable_files_attr(&file->st, !walk->files), result;
	const unsigned mode = S_ISLNK(wanted.mode) ? 0 : TREE_SET_MODE;

	const int r = copy_xattrs(walk, file);
	if (r < 0)
		return r;
	if (r == UNREADABLE) /* it may have been an ACL */
		wanted.mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
	return tree_set(walk->tree, file->inode, mode | TREE_SET_ATIME | TREE_SET_MTIME, &wanted,
			&result);
}

/* ---- Regular files --------------------------------------------------------------------------- */

static int copy_extent(struct walk *walk, const struct file *file, uint64_t from, uint64_t to)
{
	int r = 0;

	for (uint64_t at = from; r == 0 && at < to; at += READ_SIZE) {
		const size_t size = to - at < READ_SIZE ? (size_t)(to - at) : READ_SIZE;
		size_t got = 0;
		r = fd_read_at(file->fd, walk->data, size, at, &got);
		if (r < 0 || got < size)
			return unreadable(walk, "", r < 0 ? r : -ENODATA);
		r = tree_write(walk->tree, file->inode, walk->data, size, at, 0);
		progress_add(size);
	}
	return r;
}

static int copy_data(struct walk *walk, const struct file *file)
{
	struct tree_attr wanted = {.size = (uint64_t)file->st.st_size}, result;
	off_t end = 0;
	int r = 0;

	while (r == 0 && !walk->files && end < file->st.st_size) {
		const off_t start = lseek(file->fd, end, SEEK_DATA);
		if (start < 0 && errno == ENXIO)
			break;
		end = start < 0 ? start : lseek(file->fd, start, SEEK_HOLE);
		if (end <= start)
			return unreadable(walk, "", end < 0 ? -errno : -ENODATA);
		r = copy_extent(walk, file, (uint64_t)start, (uint64_t)end);
	}
	if (r == 0 && end < file->st.st_size)
		r = tree_set(walk->tree, file->inode, TREE_SET_SIZE, &wanted, &result);
	walk->from->files_bytes += r == 0 ? wanted.size : 0;
	return r;
}

/* ---- Hard links ------------------------------------------------------------------------------ */

/* Auxiliary files cannot have any. */
static bool has_links(const struct file *file)
{
	return !S_ISDIR(file->st.st_mode) && file->st.st_nlink > 1 && file->parent != TREE_SPACE;
}

static int note_linked(struct walk *walk, const struct file *file)
{
	struct linked *linked = malloc(sizeof(*linked));

	if (!linked)
		return -ENOMEM;
	*linked = (struct linked){.key = {file->st.st_dev, file->st.st_ino}, .inode = file->inode};
	hash_table_insert(&walk->linked, &linked->link, linked->key, sizeof(linked->key));
	return 0;
}

static const struct linked *find_linked(const struct walk *walk, const struct file *file)
{
	const uint64_t key[2] = {file->st.st_dev, file->st.st_ino};

	return HASH_ENTRY(hash_table_find(&walk->linked, key, sizeof(key)), struct linked, link);
}

/* ---- Origins --------------------------------------------------------------------------------- */

/* A new tree allocates its inode numbers in ascending order. */
static int note_origin(struct portable_files *files, const struct file *file)
{
	const int r = ARRAY_APPEND(
		files, origins, (struct file_origin){file->inode, file->parent, files->names.size});
	if (r < 0)
		return r;
	files->names.max = TREE_REPORT_MAX;
	return buf_append(&files->names, file->name, strlen(file->name) + 1);
}

static int open_below(int at, const char *name)
{
	const int fd = openat(at, name, OPEN_FLAGS);

	return fd < 0 ? -errno : fd;
}

static int open_origin(const struct portable_files *files, const struct portable_copy *copy,
		       uint64_t inode)
{
	if (inode == TREE_TOP || inode == TREE_SPACE)
		return open_below(copy->fd, inode == TREE_TOP ? "." : AUXILIARY);
	const struct file_origin *origin = bsearch(&(struct file_origin){.inode = inode},
						   files->origins, files->count, sizeof(*origin),
						   compare_u64);
	if (!origin)
		return -ENOENT;
	CLEANUP(fd_close) int parent = open_origin(files, copy, origin->parent);
	return parent < 0 ? parent
			  : open_below(parent, (const char *)files->names.data + origin->name);
}

int portable_files_open(struct portable_files *files, const struct portable_copy *copy,
			uint64_t inode)
{
	if (files->open_inode == inode)
		return files->fd;
	if (files->open_inode)
		fd_close(&files->fd);
	files->fd = open_origin(files, copy, inode);
	files->open_inode = files->fd < 0 ? 0 : inode;
	return files->fd;
}

void portable_files_done(struct portable_files *files)
{
	if (files->open_inode)
		fd_close(&files->fd);
	free(files->origins);
	buf_done(&files->names);
}

/* ---- The walk -------------------------------------------------------------------------------- */

/* A link to a record shows that the mount had a .protofs. */
static int check_link(struct walk *walk, const char *target)
{
	if (walk->copy->has_data || !portable_copy_is_record_link(target, walk->depth - 1))
		return 0;
	return report(walk, "the target of ",
		      "it is a record, and the copy has lost " PORTABLE_DATA);
}

static int make(struct walk *walk, struct file *file)
{
	struct tree_attr attr = portable_files_attr(&file->st, !walk->files);
	struct tree_new wanted = {.parent = file->parent,
				  .name = file->name,
				  .mode = attr.mode & (S_IFMT | ACCESSPERMS),
				  .uid = attr.uid,
				  .gid = attr.gid,
				  .device = (uint32_t)file->st.st_rdev};

	if (S_ISLNK(attr.mode)) {
		const ssize_t size = readlinkat(file->at, file->name, walk->data, PATH_MAX);
		if (size < 0)
			return unreadable(walk, "", -errno);
		walk->data[size] = '\0';
		wanted.target = walk->data;
	} else if (S_ISREG(attr.mode) || S_ISDIR(attr.mode)) {
		file->fd = open_below(file->at, file->name);
		if (file->fd < 0)
			return unreadable(walk, "", file->fd);
	}
	int r = wanted.target ? check_link(walk, wanted.target) : 0;
	if (r == 0)
		r = tree_make(walk->tree, &wanted, &attr);
	file->inode = attr.inode;
	return r == 0 && walk->files && file->fd >= 0 ? note_origin(walk->files, file) : r;
}

static int copy_children(struct walk *walk, int directory, uint64_t inode);

static int copy_file(struct walk *walk, struct file *file)
{
	struct tree_attr attr;

	if (fstatat(file->at, file->name, &file->st, AT_SYMLINK_NOFOLLOW) < 0)
		return unreadable(walk, "", -errno);
	if (file->parent == TREE_SPACE && S_ISDIR(file->st.st_mode)) {
		log_warning(AUXILIARY ": skipping the directory '%s', which no mount has there",
			    file->name);
		return 0;
	}
	if (file->parent == TREE_SPACE && !S_ISREG(file->st.st_mode))
		return unreadable(walk, "the auxiliary file ", -EINVAL);
	const struct linked *first = has_links(file) ? find_linked(walk, file) : nullptr;
	if (first)
		return tree_link(walk->tree, first->inode, file->parent, file->name, &attr);
	int r = make(walk, file);
	if (r != 0)
		return r;
	if (S_ISDIR(file->st.st_mode))
		r = copy_children(walk, file->fd, file->inode);
	else if (file->fd >= 0)
		r = copy_data(walk, file);
	if (r == UNREADABLE) {
		r = tree_unlink(walk->tree, file->parent, file->name);
		return r < 0 ? r : UNREADABLE;
	}
	if (r == 0)
		r = copy_attributes(walk, file);
	return r == 0 && has_links(file) ? note_linked(walk, file) : r;
}

/* After an error, the path of the walk names the file. */
static int copy_children(struct walk *walk, int directory, uint64_t inode)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const size_t length = strlen(walk->path);

	int r = walk->depth < DEPTH_MAX ? dir_iter_load(directory, ".", &it) : -ENAMETOOLONG;
	if (r < 0)
		r = unreadable(walk, "the directory ", r);
	walk->depth++;
	while (dir_iter_next(&it, &r)) {
		struct file file = {.at = directory, .name = it.name, .fd = -1, .parent = inode};
		if (inode == TREE_TOP && portable_copy_hides(walk->copy, it.name))
			continue;
		(void)snprintf(walk->path + length, PATH_SIZE - length, "%s%s", length ? "/" : "",
			       it.name);
		r = copy_file(walk, &file);
		fd_close(&file.fd);
		if (r < 0)
			break;
		walk->from->files += r == 0 && !S_ISDIR(file.st.st_mode);
		walk->path[length] = '\0';
		r = 0;
	}
	walk->depth--;
	return r < 0 ? r : 0;
}

static int copy_all(struct walk *walk)
{
	struct file top = {.fd = walk->copy->fd, .inode = TREE_TOP};
	struct tree_attr result;

	if (fstat(top.fd, &top.st) < 0)
		return -errno;
	const struct tree_attr owner = portable_files_attr(&top.st, !walk->files);
	int r = tree_set(walk->tree, TREE_TOP, TREE_SET_UID | TREE_SET_GID, &owner, &result);
	if (r == 0)
		r = copy_children(walk, top.fd, TREE_TOP);
	if (r == 0)
		r = copy_attributes(walk, &top);
	if (r < 0)
		return r;
	(void)snprintf(walk->path, PATH_SIZE, AUXILIARY);
	CLEANUP(fd_close) int space = open_below(top.fd, AUXILIARY);
	if (space == -ENOENT) /* some tools omit empty directories */
		return 0;
	return space < 0 ? unreadable(walk, "", space) : copy_children(walk, space, TREE_SPACE);
}

int portable_files_load(const struct portable_copy *copy, struct restore_from *from,
			struct tree *tree, struct portable_files *files, struct reterr *err)
{
	struct walk *walk = calloc(1, sizeof(*walk));

	if (!walk)
		return reterr_set(err, -ENOMEM, "out of memory");
	walk->copy = copy;
	walk->from = from;
	walk->tree = tree;
	walk->files = files;
	progress_begin("reading files", 0);
	int r = copy_all(walk);
	progress_end();
	r = r < 0 ? reterr_set(err, r, "'%.380s': %s", walk->path, strerror(-r)) : 0;
	hash_table_free_all(&walk->linked, offsetof(struct linked, link));
	free(walk);
	return r;
}
