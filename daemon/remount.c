/* Changes the kernel's flags of an existing mount. The daemon is not involved. */
#include "daemon/mountpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "base/fd.h"
#include "process/mountinfo.h"
#include "process/views.h"
#include "store/config/options.h"

static unsigned long flags_of(const struct options *options)
{
	unsigned long flags = MS_REMOUNT | MS_NOSUID | MS_NODEV;

	if (options->fuse.size > 0)
		flags = mountinfo_flags_with(flags, (const char *)options->fuse.data);
	flags |= options->atime_flags; /* without any, Linux keeps those of the mount */
	return options->read_only ? flags | MS_RDONLY : flags;
}

/* A remount cannot make a read-only engine writable. */
static int check_writable(int views, struct reterr *err)
{
	CLEANUP(json_free) yajl_val stats = nullptr;

	int r = views_read_stats(views, &stats);
	if (r < 0)
		return reterr_set(err, r, "cannot read its status: %s", strerror(-r));
	if (json_is_true(stats, "read_only"))
		r = reterr_set(err, -EROFS,
			       "the store itself is read-only (%s): unmount it, and mount it again",
			       json_get_text(stats, "read_only_reason"));
	return r;
}

/* Syncs by fsync, because a read-only mount no longer accepts commands in .ctl/. */
static int make_durable(int top, int views)
{
	CLEANUP(fd_close) int space = openat(views, "space", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (space < 0 || fsync(space) < 0)
		return -errno;
	/* A follower has no changes of its own to sync. */
	return fsync(top) < 0 && errno != EROFS ? -errno : 0;
}

int remount(const char *mountpoint, const struct options *options, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo there = {};

	int r = mountinfo_at(mountpoint, &there);
	if (r < 0)
		return reterr_set(err, r, "no store is mounted there");
	if (flags_of(options) & ~there.flags & MS_DIRSYNC)
		return reterr_set(
			err, -EINVAL,
			"Linux ignores dirsync in a remount: use sync, or unmount it and mount it again");
	if (~flags_of(options) & (MS_NOSUID | MS_NODEV) && views_forces_owner(mountpoint))
		return reterr_set(err, -EINVAL, OPTIONS_FORCED_PRIVILEGES);
	CLEANUP(fd_close) int top = open(mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(fd_close) int views = top < 0 ? -errno : views_open(mountpoint, nullptr);
	r = views < 0 ? reterr_set(err, views, "%s", strerror(-views)) : 0;
	if (r == 0 && !options->read_only)
		r = check_writable(views, err);
	if (r < 0)
		return r;
	if (mount(nullptr, mountpoint, nullptr, flags_of(options), nullptr) < 0)
		return reterr_set(err, -errno, "%s%s", strerror(errno),
				  errno == EPERM ? ": only root can remount; unmount it, and mount "
						   "it again with the new options"
						 : "");
	r = options->read_only ? make_durable(top, views) : 0;
	return r < 0 ? reterr_set(err, r,
				  "it is read-only now, but some writes are not durable: %s",
				  strerror(-r))
		     : 0;
}
