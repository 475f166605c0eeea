/* See files.h. */
#include "admin/undo/files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/param.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/history/xattrs.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/text/decimal.h"
#include "fs/core/node/node.h"
#include "tree/snapshot/snapshot_atoms.h"

int undo_files_open(struct undo_files *files, const struct subject *subject)
{
	*files = (struct undo_files){.subject = subject, .kept = -1, .directory = -1};
	files->top = open(subject->mount.mountpoint, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (files->top >= 0)
		files->kept =
			openat(files->top, JOURNAL_KEPT_PATH, O_PATH | O_DIRECTORY | O_CLOEXEC);
	return files->kept < 0 ? -errno : 0;
}

void undo_files_forget(struct undo_files *files)
{
	fd_close(&files->directory);
}

void undo_files_done(struct undo_files *files)
{
	if (!files->subject)
		return;
	undo_files_forget(files);
	fd_close(&files->kept);
	fd_close(&files->top);
	files->subject = nullptr;
}

int undo_files_at(struct undo_files *files, const char *path, const char **ret_name)
{
	const size_t length = inventory_parent_length(path);

	*ret_name = *path ? path + length + (length > 0) : ".";
	if (files->directory >= 0 && strncmp(files->path, path, length) == 0 &&
	    !files->path[length])
		return files->directory;
	undo_files_forget(files);
	(void)snprintf(files->path, sizeof(files->path), "%.*s", (int)length, path);
	/* In the standard layout, .protofs/atoms is a link. */
	const bool is_view = strncmp(path, LAYOUT_ATOMS_TARGET "/", sizeof(LAYOUT_ATOMS_TARGET)) ==
			     0;
	const int fd = is_view ? mount_path_open(target_mount_of(files->subject->target)->top,
						 files->path + sizeof(LAYOUT_DIRECTORY))
			       : mount_path_open(files->top, files->path);
	files->directory = fd < 0 ? -1 : fd;
	return fd;
}

int undo_files_open_path(struct undo_files *files, const char *path, int flags)
{
	const char *name;

	const int at = undo_files_at(files, path, &name);
	if (at < 0)
		return at;
	const int fd = openat(at, name, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	return fd < 0 ? -errno : fd;
}

int undo_files_stat(struct undo_files *files, const char *path, struct stat *ret)
{
	const char *name;

	const int at = undo_files_at(files, path, &name);
	return at < 0 ? at : fstatat(at, name, ret, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : 0;
}

static bool is_record(struct undo_files *files, const char *path, uint64_t id)
{
	char link[PATH_MAX], target[PATH_MAX];

	(void)snprintf(link, sizeof(link), "atoms/in%s", path + strlen(TREE_RECORDS_PATH));
	const ssize_t size = readlinkat(target_mount_of(files->subject->target)->top, link, target,
					sizeof(target));
	return size > 0 && change_record_id((struct slice){(uint8_t *)target, (size_t)size}) == id;
}

/* After a failover, the number that stat(2) shows can differ from the inode. The file handle has that. */
bool undo_files_is(struct undo_files *files, const char *path, const struct stat *st,
		   uint64_t inode)
{
	uint32_t words[3] = {};
	union {
		struct file_handle handle;
		char space[sizeof(struct file_handle) + sizeof(words)];
	} buffer = {.handle.handle_bytes = sizeof(words)};
	const char *name;

	if (inventory_is_record(path))
		return S_ISDIR(st->st_mode) ? tree_is_nested(inode) : is_record(files, path, inode);
	if (st->st_ino == inode)
		return true;
	const int at = undo_files_at(files, path, &name);
	if (at < 0 || name_to_handle_at(at, name, &buffer.handle, &(int){}, 0) < 0)
		return false;
	memcpy(words, buffer.space + offsetof(struct file_handle, f_handle), sizeof(words));
	return st->st_dev == files->subject->mount.device &&
	       node_tree_inode((uint64_t)words[0] << 32 | words[1]) == inode;
}

const char *undo_show(const struct subject *subject, const char *path,
		      char ret[static SUBJECT_SHOWN_SIZE])
{
	static char here[PATH_MAX]; /* as at the first call, since an undo can move it */
	const char *top = subject->mount.mountpoint;

	if (!*here && !getcwd(here, sizeof(here)))
		(void)strcpy(here, "/");
	const size_t length = strlen(here);
	if (inventory_is_record(path) && mount_path_is_in_view(&subject->mount, "atoms"))
		path += sizeof(LAYOUT_DIRECTORY);
	(void)snprintf(ret, SUBJECT_SHOWN_SIZE, "%s%s%s", top, *path ? "/" : "", path);
	if (strcmp(ret, here) == 0)
		return strcpy(ret, ".");
	if (length > 1 && strncmp(ret, here, length) == 0 && ret[length] == '/')
		memmove(ret, ret + length + 1, strlen(ret + length));
	return ret;
}

const char *undo_kept_name(const struct change *change, char ret[static KEPT_NAME_SIZE])
{
	return decimal_format(change->cursor.number, ret);
}

int undo_kept_xattrs(const struct undo_files *files, const struct change *removal,
		     struct export_entry *ret)
{
	char path[2 * PATH_MAX], name[KEPT_NAME_SIZE];

	(void)snprintf(path, sizeof(path), "%s/" JOURNAL_KEPT_PATH "/%s",
		       files->subject->mount.mountpoint, undo_kept_name(removal, name));
	return removal->flags & JOURNAL_KEPT && !inventory_is_record(removal->path)
		       ? xattrs_load(path, ret)
		       : 0;
}

/* ---- Contents -------------------------------------------------------------------------------- */

/* Appends leave the old bytes in place, so those are in the next copy, or still in the file. */
struct version_of undo_version_before(const struct change *from)
{
	struct version_of version = {.is_present = true};

	for (const struct change *change = from; change; change = change->next_of_inode) {
		if (change->kind != JOURNAL_WRITTEN)
			continue;
		if (version.is_present)
			version = (struct version_of){.size = change->size};
		if (version.size == 0)
			break;
		version.is_lost = change->flags & JOURNAL_LOST;
		version.copy = change->flags & JOURNAL_KEPT ? change : nullptr;
		if (version.is_lost || version.copy)
			break;
	}
	return version;
}

int undo_version_open(const struct undo_files *files, const struct version_of *version, int own)
{
	char name[KEPT_NAME_SIZE];

	if (version->is_lost)
		return -ENOENT;
	const int fd = version->copy ? openat(files->kept, undo_kept_name(version->copy, name),
					      O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
				     : fcntl(own, F_DUPFD_CLOEXEC, 0);
	return fd < 0 ? -errno : fd;
}

bool undo_same_bytes(int a, int b, uint64_t size)
{
	constexpr size_t PIECE_SIZE = 64 << 10;
	uint8_t left[PIECE_SIZE], right[PIECE_SIZE];
	size_t got_left, got_right;

	for (uint64_t at = 0; at < size; at += PIECE_SIZE) {
		const size_t piece = (size_t)MIN(size - at, PIECE_SIZE);
		if (fd_read_at(a, left, piece, at, &got_left) < 0 ||
		    fd_read_at(b, right, piece, at, &got_right) < 0 || got_left != piece ||
		    got_right != piece || memcmp(left, right, piece) != 0)
			return false;
	}
	return true;
}

int undo_copy(int from, int to, uint64_t size)
{
	for (off_t in = 0, out = 0; (uint64_t)in < size;) {
		const ssize_t count = copy_file_range(from, &in, to, &out, size - (uint64_t)in, 0);
		if (count == 0 || (count < 0 && errno != EINTR))
			return count == 0 ? -EIO : -errno;
	}
	return 0;
}
