/* Adjusts the options of a mount that fstab lists, or that a watcher restarts. */
#include "base/model/backend.h"
#include "cmd/mount/mount.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/decimal.h"
#include "daemon/guard/guard.h"
#include "daemon/watcher.h"
#include "process/fstab.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "store/locate/locate.h"
#include "store/store.h"

/* What excludes a restart, or nullptr. */
static const char *restart_obstacle(const struct mount *mount)
{
	if (mount->foreground || mount->options.debug)
		return "a mount in the foreground";
	if (store_is_memory(mount->slots[0]))
		return "a mem: store, which would come back empty";
	return mount->options.auto_unmount ? "auto_unmount" : nullptr;
}

static void prepare_for_fstab(struct mount *mount, const char *mountpoint)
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
	if (options->guard ==
	    OPTION_YES) /* mountpoint_mount() tries again, and reports a failure */
		(void)guard_mountpoint(mountpoint);
}

/* A remount changes only the kernel's flags. That includes `ro`, so that `remount,rw` works. */
static int keep_flags(struct options *options, const char *mountpoint)
{
	CLEANUP(mountinfo_done) struct mountinfo dead = {};

	if (mountinfo_at(mountpoint, &dead) < 0)
		return 0;
	if (geteuid() == 0) /* the mount table lacks some flags of other users (mount_flags.h) */
		options->atime_flags = dead.flags & (MS_NOATIME | MS_STRICTATIME | MS_NODIRATIME);
	const char *const flags[] = {
		dead.flags & MS_RDONLY ? "ro" : nullptr,
		dead.flags & MS_NOEXEC ? "noexec" : "exec",
		dead.flags & MS_SYNCHRONOUS ? "sync" : "async",
	};
	int r = 0;
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(flags); i++)
		r = flags[i] ? options_add_fuse(options, flags[i], nullptr) : 0;
	return r;
}

/* As `mkdir -p`, for all users to enter, whatever the umask. */
static int make_mountpoint(const char *given, struct reterr *err)
{
	char path[PATH_MAX], *found = nullptr;

	int r = mountinfo_resolve(given, &found);
	free(found);
	if (r != -ENOENT || strlen(given) >= sizeof(path) || locate_is_url(given))
		return 0; /* mount_find_mountpoint() reports any obstacle */
	if (given[0] == '~' || given[0] == '%' || strchr(given, '$'))
		return reterr_set(
			err, -ENOENT,
			"the mountpoint '%s' does not exist, and only '~' or an existing '~USER' is expanded: write it in full",
			given);
	const mode_t mask = umask(022);
	const char *end = given;
	for (r = 0; r == 0 && *end;) {
		end = strchrnul(end + 1, '/');
		(void)snprintf(path, sizeof(path), "%.*s", (int)(end - given), given);
		r = mkdir(path, 0777) < 0 && errno != EEXIST ? -errno : 0;
	}
	(void)umask(mask);
	return r < 0 ? reterr_set(err, r, "cannot create '%s': %s", path, strerror(-r)) : 0;
}

int mount_boot_prepare(struct mount *mount, struct reterr *err)
{
	struct options *options = &mount->options;
	const char *obstacle = restart_obstacle(mount);
	char *mountpoint = nullptr;

	if (options->restart == OPTION_YES && obstacle)
		return reterr_set(err, -EINVAL, "option restart cannot be combined with %s",
				  obstacle);
	if (watcher_is_restart()) {
		log_to_background(options->log_path);
		/* The operator's consent was for the first mount. */
		options->take_back = false;
		options->same_machine = false;
		options->no_create = true;
		watcher_drop_outranked(&options->settings);
	}
	int r = options->makes_mountpoint ? make_mountpoint(mount->slots[1], err) : 0;
	if (r < 0)
		return r;
	if (mountinfo_resolve(mount->slots[1], &mountpoint) < 0)
		return 0; /* mount_find_mountpoint() reports it */
	prepare_for_fstab(mount, mountpoint);
	r = watcher_is_restart() ? keep_flags(options, mountpoint) : 0;
	free(mountpoint);
	return r;
}

/* The watcher's environment has the stamp from which a change outranks the option for ID. */
static int date_option(struct settings *settings, enum property_id id)
{
	struct property *option = &settings->options.of[id];
	const uint64_t changed = settings->saved.values.of[id].stamp;
	char name[64], text[DECIMAL_SIZE];

	(void)snprintf(name, sizeof(name), "PROTOFS_GIVEN_%s", property_name(id));
	if (!watcher_is_restart()) {
		/* Another machine's clock may have stamped an earlier change in the future. */
		(void)snprintf(text, sizeof(text), "%" PRIu64,
			       changed < option->stamp ? option->stamp : changed + 1);
		return setenv(name, text, 1) < 0 ? -errno : 0;
	}
	const char *given = getenv(name);
	if (given && decimal_parse(given, &option->stamp) == 0 && changed >= option->stamp)
		*option = (struct property){};
	return 0;
}

int mount_boot_resume(struct mount *mount)
{
	struct options *options = &mount->options;
	int r = 0;

	for (enum property_id id = 0; r == 0 && id < PROPERTY_COUNT; id++)
		if (options->settings.options.of[id].stamp)
			r = date_option(&options->settings, id);
	return r;
}

void mount_boot_warn(const struct mount *mount)
{
	const char *cloud = mount->options.settings.cloud;
	const bool has_bucket = backend_uses_network(cloud);
	struct fstab_line line;

	if ((has_bucket || mount->found.role == STORE_MEMBER) &&
	    fstab_find(mount->mountpoint, &line) && !line.netdev)
		log_warning("add _netdev to the line of '%s' in fstab, or a shutdown may stop the "
			    "network before the last data is sent",
			    mount->mountpoint);
}
