/* Caches the mount's flags, and rereads them when the mount table changes. */
#include "fs/core/mount_flags.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>

#include "base/fd.h"
#include "base/lock.h"
#include "process/mountinfo.h"

struct mount_flags {
	int mounts; /* /proc/self/mountinfo: it polls as exceptional when a mount has changed */
	unsigned long unlisted;                       /* see mount_flags_add() */
	bool (*implies_dirsync)(const struct fs *fs); /* may be nullptr */
	const struct fs *fs;
	struct mutex lock; /* a leaf; protects the fields below */
	bool current;
	unsigned long value;
};

int mount_flags_new(const char *options, struct mount_flags **ret)
{
	struct mount_flags *flags = calloc(1, sizeof(*flags));
	if (!flags)
		return -ENOMEM;
	mutex_init(&flags->lock, "fs.mount_flags");
	flags->mounts = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
	flags->value = mountinfo_flags_of(options) | MS_NOATIME;
	*ret = flags;
	return 0;
}

void mount_flags_free(struct mount_flags *flags)
{
	if (!flags)
		return;
	fd_close(&flags->mounts);
	mutex_done(&flags->lock);
	free(flags);
}

void mount_flags_add(struct mount_flags *flags, const char *mountpoint, unsigned long added)
{
	CLEANUP(mountinfo_done) struct mountinfo there = {};

	if (added && (mountinfo_at(mountpoint, &there) < 0 ||
		      mount(nullptr, mountpoint, nullptr,
			    MS_REMOUNT | MS_BIND | there.flags | added, nullptr) < 0))
		flags->unlisted = added;
}

void mount_flags_imply_dirsync(struct mount_flags *flags, bool (*implies)(const struct fs *fs),
			       const struct fs *fs)
{
	flags->implies_dirsync = implies;
	flags->fs = fs;
}

static void reread(struct mount_flags *flags, dev_t device)
{
	mutex_assert_held(&flags->lock);
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	int r = mountinfo_find(0, &(struct mountinfo_query){.device = device}, &mount);

	flags->value = r == 0 ? mount.flags : flags->value | MS_NOATIME;
	flags->current = r == 0 || r == -ENOENT;
}

unsigned long mount_flags_given(struct mount_flags *flags, dev_t device)
{
	struct pollfd changed = {.fd = flags->mounts, .events = POLLPRI};

	mutex_lock(&flags->lock);
	if (flags->mounts >= 0 && device != 0 && (!flags->current || poll(&changed, 1, 0) != 0))
		reread(flags, device);
	const unsigned long value = flags->value;
	mutex_unlock(&flags->lock);
	return value | flags->unlisted;
}

unsigned long mount_flags_get(struct mount_flags *flags, dev_t device)
{
	const bool dirsync = flags->implies_dirsync && flags->implies_dirsync(flags->fs);

	return mount_flags_given(flags, device) | (dirsync ? MS_DIRSYNC : 0);
}
