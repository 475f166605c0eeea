/*
 * Decides on dev and suid. These names say nothing in fstab: mount(8) drops them as defaults, and
 * mount.fuse3 adds them unless it is given their opposites. So each has a second name.
 */
#include "cmd/mount/mount.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "daemon/watcher.h"
#include "process/log.h"
#include "process/mountinfo.h"

static const struct privilege {
	const char *name, *fstab_name, *opposite;
	unsigned long denied; /* the mount flag */
} privileges[] = {
	{"dev", "allow_dev", "nodev", MS_NODEV},
	{"suid", "allow_suid", "nosuid", MS_NOSUID},
};

static bool is_called_by_fuse(const struct mount *mount)
{
	for (size_t i = 0; i < ARRAY_SIZE(privileges); i++)
		if (options_count(&mount->options, privileges[i].name) == 0 &&
		    options_count(&mount->options, privileges[i].opposite) == 0)
			return false;
	return mount->is_helper;
}

/* The last option about PRIVILEGE counts. */
static bool is_granted(const struct mount *mount, const struct privilege *privilege, bool granted)
{
	const struct buf *given = &mount->options.given;
	const bool is_asked = options_count(&mount->options, privilege->name) >
			      (is_called_by_fuse(mount) ? 1U : 0U);

	for (size_t at = 0; at < given->size;) {
		const char *name = (const char *)given->data + at;
		if (strcmp(name, privilege->opposite) == 0)
			granted = false;
		if (strcmp(name, privilege->fstab_name) == 0 ||
		    (is_asked && strcmp(name, privilege->name) == 0))
			granted = true;
		at += strlen(name) + 1;
	}
	if (granted && geteuid() != 0)
		log_warning("option %s has no effect unless root mounts", privilege->name);
	return granted && geteuid() == 0;
}

/* Whether a mount is there already. */
static bool find_flags(const struct mount *mount, unsigned long *ret)
{
	CLEANUP(mountinfo_done) struct mountinfo there = {};
	char *mountpoint = nullptr;

	const bool found = mountinfo_resolve(mount->slots[1], &mountpoint) == 0 &&
			   mountinfo_at(mountpoint, &there) == 0;
	free(mountpoint);
	if (found)
		*ret = there.flags;
	return found;
}

int mount_privileges_apply(struct mount *mount)
{
	unsigned long flags = MS_NODEV | MS_NOSUID;
	const bool continues = (mount->options.remount || watcher_is_restart()) &&
			       find_flags(mount, &flags);
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(privileges); i++) {
		bool granted = !(flags & privileges[i].denied);
		/* A restart keeps what a remount has changed. */
		if (!continues || mount->options.remount)
			granted = is_granted(mount, &privileges[i], granted);
		if (granted)
			r = options_add_fuse(&mount->options, privileges[i].name, nullptr);
	}
	return r;
}
