/* Settings: through .ctl/config of a mount, or on the tree of an unmounted store. */
#include "admin/target/config.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/io.h"
#include "fs/fs.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/store.h"
#include "tree/tree.h"

#define CTL_CONFIG ".ctl/config"

static int explain(struct mounted *mounted, int r, struct reterr *err)
{
	char why[RETERR_TEXT_SIZE];

	if (r == -ENOENT)
		return reterr_set(err, r, "its daemon is an older version: mount the store again");
	if (r != -EINVAL && r != -EEXIST && r != -EPERM)
		return target_mount_failed(mounted, r, CTL_CONFIG, err);
	target_mount_cause(mounted, r, why, sizeof(why));
	return reterr_set(err, r, "%s", why);
}

int target_config_get(struct target *target, struct buf *ret, struct reterr *err)
{
	struct tree *tree;

	if (target->ops->mounted) {
		int r = io_read_file(target_mount_of(target)->top, CTL_CONFIG, ret);
		return r < 0 ? explain(target_mount_of(target), r, err) : 0;
	}
	const struct fs_properties *p = properties_fs(target_direct_store(target)->properties);
	int r = target_direct_tree(target, &tree, err);
	return r < 0 ? r : p->describe(p->arg, tree, ret, err);
}

static int set_mounted(struct mounted *mounted, const char *text, struct reterr *err)
{
	CLEANUP(fd_close) int fd = openat(mounted->top, CTL_CONFIG, O_WRONLY | O_CLOEXEC);

	if (fd < 0 && errno == EROFS)
		return reterr_set(err, -EROFS,
				  "this mount is read-only: run the command on the filesystem's "
				  "owner, which in a cluster is the leader");
	return fd < 0 || write(fd, text, strlen(text)) < 0 ? explain(mounted, -errno, err) : 0;
}

static int set_direct(struct target *target, const char *text, struct reterr *err)
{
	const struct store *store = target_direct_store(target);
	const struct fs_properties *p = properties_fs(store->properties);
	struct reterr why = {0};
	struct tree *tree;

	int r = engine_check_writable(store->engine, err);
	if (r == 0)
		r = target_direct_tree(target, &tree, err);
	if (r == 0)
		r = p->change(p->arg, tree, text, err);
	if (r >= 0)
		r = tree_sync(tree, TREE_SPACE, NULL, err);
	if (r < 0)
		return r;
	r = target_direct_upload(target, &why);
	return r < 0 ? reterr_set(err, -EIO,
				  "the change is on this disk, but not in the bucket: %s",
				  store_why(&why, r))
		     : 0;
}

int target_config_set(struct target *target, const char *text, struct reterr *err)
{
	return target->ops->mounted ? set_mounted(target_mount_of(target), text, err)
				    : set_direct(target, text, err);
}

int target_config_set_machine(const char *path, struct settings *changes, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {0};

	int r = store_begin(path, NULL, STORE_FOR_LOCK, err, &store);
	if (r == 0)
		r = store_resolve_settings(path, changes, err);
	if (r == 0 && !changes->cloud)
		r = reterr_set(err, -EINVAL,
			       "the settings of " SETTINGS_FILE " need a bucket: add cloud=URL");
	if (r == 0)
		r = store_cloud_check_sizes(changes, store.opened.block_size, err);
	return r < 0 ? r : settings_edit(path, changes, err);
}
