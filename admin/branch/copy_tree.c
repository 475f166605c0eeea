/* Walks a directory of a snapshot, and recreates each file with its data, links and attributes. */
#include "admin/branch/copy_tree.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/branch/demand.h"
#include "base/fd.h"
#include "base/hash_table.h"
#include "base/os/dir_iter.h"
#include "process/progress.h"

constexpr int PIECE_SIZE =
	1 << 30; /* bytes per copy_file_range(2); it shares only aligned ranges */
constexpr int SEND_SIZE = 64 << 20;
/* A file has these permissions until it is complete. */
constexpr int NEW_FILE_MODE = 0600;
constexpr int NEW_DIRECTORY_MODE = 0700;

/* The first copy of a file that has several names. */
struct linked {
	struct hash_link link;
	ino_t inode;
	char path[];
};

struct copy {
	const struct copy_tree_options *options;
	struct copy_tree_result *result;
	char from[PATH_MAX], to[PATH_MAX]; /* the current file and its copy */
	const char *below;                 /* the part of FROM below the top directory */
	struct demand demand;
	struct hash_table linked;
	char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
};

static bool is_stopped(const atomic_int *stop)
{
	return stop && atomic_load(stop);
}

/* ---- Paths ----------------------------------------------------------------------------------- */

static void path_at(int directory, const char *name, char path[static PATH_MAX])
{
	(void)snprintf(path, PATH_MAX, "/proc/self/fd/%d/%s", directory, name);
}

[[nodiscard]] static int path_push(char path[static PATH_MAX], const char *name)
{
	const size_t length = strlen(path), room = PATH_MAX - length;
	return (size_t)snprintf(path + length, room, "/%s", name) < room ? 0 : -ENAMETOOLONG;
}

typedef int visit_fn(void *arg, const struct dir_iter *entry);

/* Calls VISIT with each entry of the directory PATH appended to PATH. An error leaves it appended. */
[[nodiscard]] static int each_child(char path[static PATH_MAX], visit_fn *visit, void *arg)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const size_t length = strlen(path);

	int r = dir_iter_load(AT_FDCWD, path, &it);
	while (dir_iter_next(&it, &r)) {
		r = path_push(path, it.name);
		if (r == 0)
			r = visit(arg, &it);
		if (r == 0)
			path[length] = '\0';
	}
	return r;
}

/* ---- Attributes ------------------------------------------------------------------------------ */

/* A file that stays the caller's loses the set-id bits of MODE. */
[[nodiscard]] static int copy_owner(struct copy *copy, const struct stat *st, mode_t *mode)
{
	if ((st->st_uid == geteuid() && st->st_gid == getegid()) ||
	    lchown(copy->to, st->st_uid, st->st_gid) == 0)
		return 0;
	if (errno != EPERM || (lchown(copy->to, (uid_t)-1, st->st_gid) < 0 && errno != EPERM))
		return -errno;
	*mode &= ~(mode_t)(S_ISUID | S_ISGID);
	copy->result->other_owner++;
	return 0;
}

[[nodiscard]] static int copy_xattr(struct copy *copy, const char *name)
{
	const ssize_t size = lgetxattr(copy->from, name, copy->value, sizeof(copy->value));
	return size < 0 || lsetxattr(copy->to, name, copy->value, (size_t)size, 0) < 0 ? -errno : 0;
}

/* The ACL comes last, because it can withdraw the permission to set the others. */
[[nodiscard]] static int copy_xattrs(struct copy *copy)
{
	const ssize_t size = llistxattr(copy->from, copy->names, sizeof(copy->names));
	const char *acl = nullptr;
	int r = 0;

	if (size < 0)
		return -errno;
	for (const char *name = copy->names; r == 0 && name < copy->names + size;
	     name += strlen(name) + 1) {
		if (strcmp(name, "system.posix_acl_access") == 0)
			acl = name;
		else
			r = copy_xattr(copy, name);
		if (r == -ENOTSUP) /* by another filesystem; as with cp, only an ACL is essential */
			r = 0;
	}
	return r == 0 && acl ? copy_xattr(copy, acl) : r;
}

/* The owner comes first, because chown clears set-id bits and capabilities. */
[[nodiscard]] static int copy_attributes(struct copy *copy, const struct stat *st)
{
	const struct timespec times[] = {st->st_atim, st->st_mtim};
	const mode_t initial = S_ISDIR(st->st_mode) ? NEW_DIRECTORY_MODE : NEW_FILE_MODE;
	mode_t mode = st->st_mode & ALLPERMS;

	int r = copy_owner(copy, st, &mode);
	if (r == 0)
		r = copy_xattrs(copy);
	if (r < 0)
		return r;
	if (!S_ISLNK(st->st_mode) && mode != initial && chmod(copy->to, mode) < 0)
		return -errno;
	return utimensat(AT_FDCWD, copy->to, times, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : 0;
}

/* ---- Contents -------------------------------------------------------------------------------- */

/* For another filesystem: as copy_file_range(2), up to the next hole. */
static ssize_t send_piece(int from, off_t *at, int to)
{
	const off_t hole = lseek(from, *at, SEEK_HOLE);
	const off_t size = hole < 0 ? SEND_SIZE : hole > *at ? hole - *at : 1;

	return lseek(to, *at, SEEK_SET) < 0
		       ? -1
		       : sendfile(to, from, at, (size_t)(size < SEND_SIZE ? size : SEND_SIZE));
}

/* A piece keeps its holes. Seeking between the pieces only saves time in a huge sparse file. */
int copy_tree_data(int from, int to, off_t size, const atomic_int *stop)
{
	for (off_t at = 0; !is_stopped(stop);) {
		off_t to_at = at;
		ssize_t count = copy_file_range(from, &at, to, &to_at, PIECE_SIZE, 0);
		if (count < 0 && errno == EXDEV)
			count = send_piece(from, &at, to);
		if (count <= 0)
			return count < 0 ? -errno : -ENODATA;
		if (at >= size)
			return 0;
		const off_t data = lseek(from, at, SEEK_DATA);
		if (data >= 0)
			at = data;
		else if (errno != EINVAL) /* a record has no holes to seek */
			return errno != ENXIO || ftruncate(to, size) < 0 ? -errno : 0;
	}
	return -EINTR;
}

[[nodiscard]] static int copy_regular(struct copy *copy, off_t size)
{
	CLEANUP(fd_close) int from = open(copy->from, O_RDONLY | O_CLOEXEC);
	if (from < 0)
		return -errno;
	CLEANUP(fd_close)
	int to = open(copy->to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, NEW_FILE_MODE);
	if (to < 0)
		return -errno;
	copy->result->bytes += (uint64_t)size;
	return copy_tree_data(from, to, size, copy->options->stop);
}

/* Whether the TARGET of the link at PATH is absolute, or climbs above the top directory. */
static bool leads_out(const char *path, const char *target)
{
	int depth = 0;

	if (target[0] == '/')
		return true;
	while (*path && (path = strchr(path + 1, '/')))
		depth++;
	while (*target && depth >= 0) {
		const size_t length = strcspn(target, "/"), dots = strspn(target, ".");
		if (length == 2 && dots == 2)
			depth--;
		else if (length != 1 || dots != 1)
			depth++;
		target += length + strspn(target + length, "/");
	}
	return depth < 0;
}

[[nodiscard]] static int copy_symlink(struct copy *copy)
{
	const ssize_t size = readlink(copy->from, copy->value, sizeof(copy->value) - 1);
	if (size < 0)
		return -errno;
	copy->value[size] = '\0';
	if (leads_out(copy->below, copy->value) && copy->result->links_out++ == 0)
		(void)snprintf(copy->result->link_out, PATH_MAX, "%s", copy->below);
	return symlink(copy->value, copy->to) < 0 ? -errno : 0;
}

static visit_fn copy_child;

[[nodiscard]] static int copy_contents(struct copy *copy, const struct stat *st)
{
	if (S_ISDIR(st->st_mode))
		return mkdir(copy->to, NEW_DIRECTORY_MODE) < 0
			       ? -errno
			       : each_child(copy->from, copy_child, copy);
	if (S_ISLNK(st->st_mode))
		return copy_symlink(copy);
	if (S_ISREG(st->st_mode) && st->st_size > 0)
		return copy_regular(copy, st->st_size);
	return mknod(copy->to, (st->st_mode & S_IFMT) | NEW_FILE_MODE, st->st_rdev) < 0 ? -errno
											: 0;
}

[[nodiscard]] static int note_linked(struct copy *copy, ino_t inode)
{
	const size_t size = strlen(copy->to) + 1;
	struct linked *linked = malloc(sizeof(*linked) + size);

	if (!linked)
		return -ENOMEM;
	linked->inode = inode;
	memcpy(linked->path, copy->to, size);
	hash_table_insert(&copy->linked, &linked->link, &linked->inode, sizeof(inode));
	return 0;
}

static const struct linked *find_linked(struct copy *copy, ino_t inode)
{
	return HASH_ENTRY(hash_table_find(&copy->linked, &inode, sizeof(inode)), struct linked,
			  link);
}

[[nodiscard]] static int copy_current(struct copy *copy)
{
	struct stat st;

	if (lstat(copy->from, &st) < 0)
		return -errno;
	progress_at(copy->result->files++);
	const struct linked *first = find_linked(copy, st.st_ino);
	if (first)
		return link(first->path, copy->to) < 0 ? -errno
						       : demand_reduce(&copy->demand, 1, 0);
	int r = copy_contents(copy, &st);
	if (r == 0)
		r = copy_attributes(copy, &st);
	if (r == 0)
		r = demand_reduce(&copy->demand, 1, demand_bytes_of(&st));
	return r == 0 && !S_ISDIR(st.st_mode) && st.st_nlink > 1 ? note_linked(copy, st.st_ino) : r;
}

/* ---- The tree -------------------------------------------------------------------------------- */

static bool is_omitted(const struct copy *copy, const struct dir_iter *entry)
{
	const struct copy_tree_options *options = copy->options;

	return (entry->type == DT_DIR && options->omits && options->omits(entry->name)) ||
	       (options->selects && !options->selects(options->arg, copy->below + 1));
}

static int copy_child(void *arg, const struct dir_iter *entry)
{
	struct copy *copy = arg;
	const size_t length = strlen(copy->to);

	if (is_omitted(copy, entry))
		return 0;
	int r = is_stopped(copy->options->stop) ? -EINTR : path_push(copy->to, entry->name);
	if (r == 0)
		r = copy_current(copy);
	copy->to[length] = '\0';
	return r;
}

static visit_fn count_child;

[[nodiscard]] static int count_current(struct copy *copy)
{
	struct stat st;

	if (lstat(copy->from, &st) < 0)
		return -errno;
	progress_at(copy->demand.names++);
	if (find_linked(copy, st.st_ino))
		return 0;
	copy->demand.bytes += demand_bytes_of(&st);
	if (S_ISDIR(st.st_mode))
		return each_child(copy->from, count_child, copy);
	return st.st_nlink > 1 ? note_linked(copy, st.st_ino) : 0;
}

static int count_child(void *arg, const struct dir_iter *entry)
{
	struct copy *copy = arg;

	if (is_omitted(copy, entry))
		return 0;
	return is_stopped(copy->options->stop) ? -EINTR : count_current(copy);
}

int copy_tree(int from, int to, const char *name, const struct copy_tree_options *options,
	      struct copy_tree_result *result)
{
	struct copy *copy = calloc(1, sizeof(*copy));

	if (!copy)
		return -ENOMEM;
	copy->options = options;
	copy->result = result;
	copy->demand.directory = to;
	path_at(from, options->name ? options->name : ".", copy->from);
	path_at(to, name, copy->to);
	copy->below = copy->from + strlen(copy->from);

	progress_begin_count("counting", "files", 0);
	int r = count_current(copy);
	hash_table_free_all(&copy->linked, offsetof(struct linked, link));
	result->quota_bytes = copy->demand.bytes;
	if (r == 0)
		r = demand_check(&copy->demand);
	if (r == 0) {
		progress_begin_count("branching", "files", copy->demand.names - 1);
		r = copy_current(copy);
	}
	progress_end();
	(void)snprintf(result->failed, sizeof(result->failed), "%s", copy->below);
	hash_table_free_all(&copy->linked, offsetof(struct linked, link));
	free(copy);
	return r;
}

static int remove_path(void *arg, const struct dir_iter *)
{
	char *path = arg;

	if (unlink(path) == 0 || errno == ENOENT)
		return 0;
	if (errno != EISDIR)
		return -errno;
	if (eaccess(path, R_OK | W_OK | X_OK) < 0 && chmod(path, NEW_DIRECTORY_MODE) < 0)
		return -errno;
	const int r = each_child(path, remove_path, path);
	return r == 0 && rmdir(path) < 0 ? -errno : r;
}

struct clearing {
	char path[PATH_MAX];
	const char *kept;
};

static int remove_unless_kept(void *arg, const struct dir_iter *entry)
{
	struct clearing *clearing = arg;

	return clearing->kept && strcmp(entry->name, clearing->kept) == 0
		       ? 0
		       : remove_path(clearing->path, entry);
}

int copy_tree_clear(int to, const char *kept)
{
	struct clearing clearing = {.kept = kept};

	(void)snprintf(clearing.path, sizeof(clearing.path), "/proc/self/fd/%d", to);
	return each_child(clearing.path, remove_unless_kept, &clearing);
}
