/*
 * space/space_root.lock: the empty file on which clients take the root lock with flock(2). The
 * kernel manages the lock, or fs/core/cluster/flock.c in a cluster. Unlinking and recreating the name, as
 * tar does, yields the same inode.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "fs/core/files/xattr.h"
#include "fs/posix/view_access.h"
#include "fs/space/space.h"

static int lock_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	/* Whoever may replace space_root may swap the root. */
	const mode_t mode = 0644 | (view_access_mode(request, NODE_SPACE, 0) & 0022);
	attr_file(request->fs, &ret->attr, request->id, mode, 0, fs_started_ns(request->fs));
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

/* Attributes that clients and copying tools set are accepted and ignored. */
static int lock_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	if ((setting->valid & SET_SIZE) && setting->attr.st_size != 0)
		return -EPERM;
	return lock_getattr(request, handle, ret);
}

/* It is here because setxattr(2) locks its inode, and invalidating space_root needs that of space/. */
static int lock_setxattr(struct fs_request *request, const char *name, const void *value,
			 size_t size, int)
{
	if (strcmp(name, "user.protofs.swap_root") == 0)
		return space_root_swap(request, (struct slice){.data = value, .size = size});
	return xattr_is_ours(name) ? 0 : -ENOTSUP;
}

static int lock_read(struct fs_request *, uint64_t, int, void *data, size_t, uint64_t,
		     struct slice *ret)
{
	*ret = (struct slice){.data = data, .size = 0};
	return 0;
}

/* Nothing is ever written to it. */
static int lock_open(struct fs_request *, int, struct opened *ret)
{
	ret->flushless = true;
	return 0;
}

bool space_lock_is_removed(struct space *space)
{
	mutex_lock(&space->lock);
	bool removed = space->lock_removed;
	mutex_unlock(&space->lock);
	return removed;
}

void space_lock_set_removed(struct space *space, bool removed)
{
	mutex_lock(&space->lock);
	space->lock_removed = removed;
	mutex_unlock(&space->lock);
}

const struct view view_space_lock = {
	.name = ".protofs/space/space_root.lock",
	.getattr = lock_getattr,
	.setattr = lock_setattr,
	.setxattr = lock_setxattr,
	.open = lock_open,
	.read = lock_read,
	.any_member = true,
};
