/* Caches the mount's atime flags, and rereads them when the mount table changes. */
#include "fs/core/atime.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <unistd.h>

#include "process/mountinfo.h"

struct atime_mode {
	pthread_mutex_t lock; /* a leaf; protects the fields below */
	int mounts; /* /proc/self/mountinfo: it polls as exceptional when a mount has changed */
	bool known, kept;
};

int atime_mode_new(struct atime_mode **ret)
{
	struct atime_mode *mode = calloc(1, sizeof(*mode));
	if (!mode)
		return -ENOMEM;
	(void)pthread_mutex_init(&mode->lock, NULL);
	mode->mounts = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
	*ret = mode;
	return 0;
}

void atime_mode_free(struct atime_mode *mode)
{
	if (!mode)
		return;
	if (mode->mounts >= 0)
		close(mode->mounts);
	(void)pthread_mutex_destroy(&mode->lock);
	free(mode);
}

/* The caller holds the lock. */
static void read_flags(struct atime_mode *mode, dev_t device)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {0};
	int r = mountinfo_find(0, &(struct mountinfo_query){.device = device}, &mount);

	mode->kept = r == 0 && !(mount.flags & (MS_NOATIME | MS_RDONLY));
	mode->known = r == 0 || r == -ENOENT;
}

bool atime_is_kept(struct atime_mode *mode, dev_t device)
{
	struct pollfd changed = {.fd = mode->mounts, .events = POLLPRI};

	if (mode->mounts < 0 || device == 0)
		return false;
	(void)pthread_mutex_lock(&mode->lock);
	if (!mode->known || poll(&changed, 1, 0) != 0)
		read_flags(mode, device);
	bool kept = mode->kept;
	(void)pthread_mutex_unlock(&mode->lock);
	return kept;
}
