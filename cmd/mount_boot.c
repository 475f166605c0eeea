/* Adjusts the options of a mount that fstab lists, or that a watcher restarts. */
#include "cmd/mount_boot.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "cluster/transport/identity.h"
#include "cmd/mount.h"
#include "daemon/guard.h"
#include "daemon/watcher.h"
#include "process/fstab.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/store.h"

/* What excludes a restart, or NULL. */
static const char *restart_obstacle(const struct mount *mount)
{
	if (mount->foreground || mount->options.debug)
		return "a mount in the foreground";
	if (store_is_memory(mount->slots[0]))
		return "a mem: store, which would come back empty";
	return mount->options.auto_unmount ? "auto_unmount" : NULL;
}

static void take_defaults(struct mount *mount, const char *mountpoint)
{
	struct options *options = &mount->options;
	struct fstab_line line;

	/* fusermount3 refuses an immutable mountpoint. */
	if (geteuid() != 0 || !fstab_find(mountpoint, &line) || line.for_users)
		return;
	if (options->guard == OPTION_UNSET)
		options->guard = OPTION_YES;
	if (options->restart == OPTION_UNSET && !restart_obstacle(mount))
		options->restart = OPTION_YES;
}

static void guard(const char *mountpoint)
{
	const int r = guard_mountpoint(mountpoint);

	if (r < 0)
		log_warning("cannot make '%s' immutable (%s): while nothing is mounted there, "
			    "programs can write beneath it. The option guard=no accepts that",
			    mountpoint,
			    r == -ENOTTY ? "its filesystem has no such flag" : strerror(-r));
}

/* After `remount,ro`, only the kernel refuses writes, so that `remount,rw` works. */
static int keep_read_only(struct options *options, const char *mountpoint)
{
	CLEANUP(mountinfo_done) struct mountinfo dead = {0};

	if (mountinfo_at(mountpoint, &dead) < 0 || !(dead.flags & MS_RDONLY))
		return 0;
	return options_add_fuse(options, "ro", NULL);
}

int mount_boot_prepare(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;
	const char *obstacle = restart_obstacle(mount);
	char *mountpoint = NULL;

	if (options->restart == OPTION_YES && obstacle)
		return reterr_set(err, -EINVAL, "option restart excludes %s", obstacle);
	if (watcher_is_restart()) {
		log_to_background(options->log_path);
		/* The operator's consent was for the first mount. */
		options->take_back = false;
		options->no_create = true;
	}
	if (mountinfo_resolve(mount->slots[1], &mountpoint) < 0)
		return 0; /* mount_find_mountpoint() reports it */
	take_defaults(mount, mountpoint);
	if (options->guard == OPTION_YES)
		guard(mountpoint);
	const int r = watcher_is_restart() ? keep_read_only(options, mountpoint) : 0;
	free(mountpoint);
	return r;
}

void mount_boot_warn(const struct mount *mount)
{
	const char *cloud = mount->options.settings.cloud;
	const bool has_bucket = cloud && strncmp(cloud, "s3:", strlen("s3:")) == 0;
	struct fstab_line line;

	if ((has_bucket || identity_exists(mount->store)) && fstab_find(mount->mountpoint, &line) &&
	    !line.netdev)
		log_warning("add _netdev to the line of '%s' in fstab, or a shutdown may stop the "
			    "network before the last data is sent",
			    mount->mountpoint);
}
