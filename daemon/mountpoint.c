/* Replaces a dead mount without exposing the directory beneath it; see mountpoint.h. */
#include "daemon/mountpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "daemon/guard/guard.h"
#include "daemon/serve.h"
#include "daemon/watcher.h"
#include "process/fusermount.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/store_link.h"
#include "store/config/options.h"
#include "store/locate/locate.h"

int mountpoint_state(const char *mountpoint, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo there = {};
	const int r = mountinfo_at(mountpoint, &there);

	if (r == -ENOENT)
		return MOUNTPOINT_VACANT;
	if (r < 0)
		return reterr_set(err, r, "cannot read /proc/self/mountinfo: %s", strerror(-r));
	if (locate_is_dead(&there))
		return MOUNTPOINT_DEAD;
	return reterr_set(err, -EBUSY, "'%.150s' is already mounted at '%.150s'; unmount it first",
			  there.source, there.mountpoint);
}

int mountpoint_clear(const char *mountpoint, struct reterr *err)
{
	struct reterr why = {};
	int r = mountpoint_state(mountpoint, err);

	if (r != MOUNTPOINT_DEAD)
		return r;
	r = mountinfo_unmount(mountpoint, true);
	if (r < 0)
		return reterr_set(err, r, "'%.200s' is a stale mount and cannot be removed: %s",
				  mountpoint,
				  fusermount_diagnose_unmount(&why) < 0 ? why.text : strerror(-r));
	log_info("removed a stale mount at '%s'", mountpoint);
	return 0;
}

static int link_store(const struct serve *serve, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};

	int r = mountinfo_at(serve->mountpoint, &mount);
	if (r == 0)
		r = store_link_write(mount.device, serve->store);
	return r < 0 ? reterr_set(err, r, "cannot record its store in /run/protofs: %s",
				  strerror(-r))
		     : 0;
}

static void find_reserved(struct serve *serve, int directory)
{
	const char *name;
	struct stat st;

	for (unsigned i = 0; (name = layout_reserved(serve->layout, i)); i++) {
		const size_t used = strlen(serve->reserved);
		if (fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0)
			(void)snprintf(serve->reserved + used, sizeof(serve->reserved) - used,
				       "%s'%s'", used > 0 ? ", " : "", name);
	}
}

/* The directory is listed after the mount, when no file can be added by its path any more. */
static int mount_vacant(struct serve *serve, struct reterr *err)
{
	CLEANUP(fd_close) int beneath = open(serve->mountpoint, O_PATH | O_DIRECTORY | O_CLOEXEC);

	int r = fs_mount(serve->fs, err);
	if (r == 0 && serve->url)
		r = link_store(serve, err);
	if (serve->is_created && beneath >= 0)
		find_reserved(serve, beneath);
	serve->hides = *hidden_describe(beneath, ".", serve->hidden) != '\0';
	return r;
}

/* Without the privileges for a guard, the directory is exposed for a moment. */
static int replace_dead(struct serve *serve, struct reterr *err)
{
	CLEANUP(fd_close) int beneath = guard_open(serve->mountpoint);
	const bool guarded = beneath >= 0 && guard_set(beneath) > 0;

	int r = mountpoint_clear(serve->mountpoint, err);
	if (r == 0)
		r = mount_vacant(serve, err);
	if (guarded && guard_clear(beneath) < 0)
		log_warning(
			"the directory beneath '%s' stays immutable: unmount it, and run `chattr -i` on it",
			serve->mountpoint);
	return r;
}

static void apply_guard(const char *mountpoint, enum option_answer guard)
{
	int r = guard == OPTION_YES ? guard_mountpoint(mountpoint) : 0;
	if (r < 0)
		log_warning("cannot make '%s' immutable (%s): while nothing is mounted there, "
			    "programs can write beneath it. The option guard=no accepts that",
			    mountpoint,
			    r == -ENOTTY ? "its filesystem has no such flag" : strerror(-r));
	r = guard == OPTION_NO ? guard_release(mountpoint) : 0;
	if (r < 0)
		log_warning(
			"the directory beneath '%s' stays immutable (%s): unmount it, and run `chattr -i` on it",
			mountpoint, strerror(-r));
}

int mountpoint_mount(struct serve *serve, struct reterr *err)
{
	const int state = mountpoint_state(serve->mountpoint, err);

	if (state < 0)
		return state;
	if (state == MOUNTPOINT_VACANT && watcher_is_restart())
		return reterr_set(err, -ECANCELED, "it was unmounted during the restart");
	const int r = state == MOUNTPOINT_DEAD ? replace_dead(serve, err)
					       : mount_vacant(serve, err);
	if (r == 0)
		apply_guard(serve->mountpoint, serve->options->guard);
	return r;
}
