/*
 * The order matters: a change of owner clears capabilities and set-id bits, and the access ACL or
 * the mode may take away the permission to set extended attributes.
 */
#include "admin/export/attributes.h"
#include "base/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tree/acl.h"

constexpr int PROC_PATH_SIZE = 32 + TREE_NAME_MAX;

/* The calls for extended attributes take no directory. */
static const char *proc_path(const struct new_file *file, char path[static PROC_PATH_SIZE])
{
	(void)snprintf(path, PROC_PATH_SIZE, "/proc/self/fd/%d/%s", file->fd, file->name);
	return path;
}

void attributes_disinherit(const struct new_file *file)
{
	char path[PROC_PATH_SIZE];

	/* These fail if there is nothing to remove. */
	if (file->name) {
		(void)lremovexattr(proc_path(file, path), ACL_ACCESS);
	} else {
		(void)fremovexattr(file->fd, ACL_ACCESS);
		(void)fremovexattr(file->fd, ACL_DEFAULT);
	}
}

/* Describes errno in ERR, and returns false. */
static bool fail(const char *what, struct reterr *err)
{
	(void)reterr_set(err, -errno, "cannot set its %s: %s", what, strerror(errno));
	return false;
}

static bool change_owner(const struct new_file *file, uid_t uid, gid_t gid)
{
	return fchownat(file->fd, file->name ? file->name : "", uid, gid,
			AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) == 0;
}

/* A program must not run as somebody other than its original owner, so MODE may lose bits. */
static bool set_owner(const struct new_file *file, const struct tree_attr *attr, mode_t *mode,
		      struct reterr *err)
{
	if (change_owner(file, attr->uid, attr->gid))
		return true;
	const bool excused = geteuid() != 0 || fail("owner", err);
	*mode &= ~(mode_t)S_ISUID;
	if (!change_owner(file, (uid_t)-1, attr->gid))
		*mode &= ~(mode_t)S_ISGID;
	return excused;
}

static bool needs_root(const char *name)
{
	return strncmp(name, "trusted.", strlen("trusted.")) == 0 ||
	       strncmp(name, "security.", strlen("security.")) == 0;
}

static bool set_xattr(const struct new_file *file, const struct export_xattr *xattr,
		      struct reterr *err)
{
	const struct buf *value = &xattr->value;
	char path[PROC_PATH_SIZE];

	int r = file->name
			? lsetxattr(proc_path(file, path), xattr->name, value->data, value->size, 0)
			: fsetxattr(file->fd, xattr->name, value->data, value->size, 0);
	return r == 0 || (geteuid() != 0 && needs_root(xattr->name)) || fail(xattr->name, err);
}

static bool set_xattrs(const struct new_file *file, const struct export_entry *entry, mode_t *mode,
		       struct reterr *err)
{
	const struct export_xattr *acl = nullptr;
	bool exact = true;

	for (size_t i = 0; i < entry->xattr_count; i++) {
		if (strcmp(entry->xattrs[i].name, ACL_ACCESS) == 0)
			acl = &entry->xattrs[i];
		else if (!set_xattr(file, &entry->xattrs[i], err))
			exact = false;
	}
	if (!acl || set_xattr(file, acl, err))
		return exact;
	/* Without the ACL, the mode could admit users whom the ACL kept out. */
	*mode &= ~(mode_t)(S_IRWXG | S_IRWXO);
	return false;
}

static bool set_mode(const struct new_file *file, mode_t mode, struct reterr *err)
{
	int r = file->name ? fchmodat(file->fd, file->name, mode, AT_SYMLINK_NOFOLLOW)
			   : fchmod(file->fd, mode);
	return r == 0 || fail("mode", err);
}

static bool set_times(const struct new_file *file, const struct tree_attr *attr, struct reterr *err)
{
	const struct timespec times[] = {clock_timespec_of(attr->atime_ns),
					 clock_timespec_of(attr->mtime_ns)};

	int r = file->name ? utimensat(file->fd, file->name, times, AT_SYMLINK_NOFOLLOW)
			   : futimens(file->fd, times);
	return r == 0 || fail("times", err);
}

bool attributes_apply(const struct new_file *file, const struct export_entry *entry,
		      struct reterr *err)
{
	mode_t mode = entry->attr.mode & ALLPERMS;

	bool exact = set_owner(file, &entry->attr, &mode, err);
	exact = set_xattrs(file, entry, &mode, err) && exact;
	exact = set_times(file, &entry->attr, err) && exact;
	/* The mode comes last, since it tells that a directory is complete. */
	return (S_ISLNK(entry->attr.mode) || set_mode(file, mode, err)) && exact;
}
