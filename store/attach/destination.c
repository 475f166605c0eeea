/* Validates the directory name for a clone or restore, and renames the finished store to it. */
#include "store/attach/destination.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/io.h"
#include "store/store.h"

/* Rejects a NAME (no trailing slash) that rename(2) cannot replace. -ENOENT it does not exist. */
static int check_name(const char *name, struct reterr *err)
{
	const char *slash = strrchr(name, '/'), *last = slash ? slash + 1 : name, *what = NULL;
	struct statx attr;

	if (statx(AT_FDCWD, name, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, STATX_TYPE, &attr) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (S_ISLNK(attr.stx_mode))
		what = "a symlink";
	else if (attr.stx_attributes & STATX_ATTR_MOUNT_ROOT)
		what = "a mountpoint";
	else if (strcmp(last, ".") == 0 || strcmp(last, "..") == 0)
		what = "a dot entry";
	return what ? reterr_set(
			      err, -EBUSY,
			      "it is %s, which a store cannot replace: name a new directory in it",
			      what)
		    : 0;
}

int destination_check(const char *name, struct destination *ret, struct reterr *err)
{
	size_t length = strlen(name);
	char bare[PATH_MAX];
	struct stat st;

	if (store_is_memory(name))
		return reterr_set(err, -EINVAL,
				  "a mem: store is not persistent; mount it and copy into wal/in");
	while (length > 1 && name[length - 1] == '/')
		length--;
	ret->name = name;
	int n = snprintf(ret->partial, sizeof(ret->partial), "%.*s.partial", (int)length, name);
	if (n < 0 || (size_t)n >= sizeof(ret->partial))
		return reterr_set(err, -ENAMETOOLONG, "the name is too long");
	(void)snprintf(bare, sizeof(bare), "%.*s", (int)length, name);
	int r = check_name(bare, err);
	if (r < 0 && r != -ENOENT)
		return r;
	if (lstat(ret->partial, &st) == 0)
		return reterr_set(
			err, -EEXIST,
			"'%.300s' already exists, possibly from an earlier attempt: remove it",
			ret->partial);
	r = io_dir_is_empty(name); /* rename(2) replaces an empty directory */
	if (r == -ENOENT || r > 0)
		return 0;
	return reterr_set(err, r ? r : -ENOTEMPTY, "cannot use the destination: %s",
			  strerror(r ? -r : ENOTEMPTY));
}

int destination_take(const struct destination *destination, struct reterr *err)
{
	if (rename(destination->partial, destination->name) < 0)
		return reterr_set(err, -errno, "'%.200s' is complete, but cannot be renamed: %s",
				  destination->partial, strerror(errno));
	int r = io_sync_parent(destination->name);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}
