#include "fs/core/atime.h"

#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sysmacros.h>
#include <unistd.h>

struct atime_mode {
	pthread_mutex_t lock; /* a leaf; of all below */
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

/* LINE: "ID PARENT MAJOR:MINOR ROOT MOUNTPOINT OPTIONS ...". False: it is of another mount. */
static bool take_line(struct atime_mode *mode, const char *line, dev_t device)
{
	unsigned major_, minor_;
	char options[512];

	if (sscanf(line, "%*u %*u %u:%u %*s %*s %511s", &major_, &minor_, options) != 3 ||
	    makedev(major_, minor_) != device)
		return false;
	const struct mntent entry = {.mnt_opts = options};
	mode->kept = !hasmntopt(&entry, "noatime") && !hasmntopt(&entry, "ro");
	return true;
}

/* L */
static void look(struct atime_mode *mode, dev_t device)
{
	char *line = NULL;
	size_t size = 0;
	int fd = dup(mode->mounts);
	FILE *file = fd < 0 ? NULL : fdopen(fd, "r");

	mode->kept = false;
	if (!file) {
		if (fd >= 0)
			close(fd);
		return;
	}
	rewind(file);
	while (getline(&line, &size, file) > 0 && !take_line(mode, line, device))
		;
	free(line);
	(void)fclose(file);
	mode->known = true;
}

bool atime_is_kept(struct atime_mode *mode, dev_t device)
{
	struct pollfd changed = {.fd = mode->mounts, .events = POLLPRI};

	if (mode->mounts < 0 || device == 0)
		return false;
	(void)pthread_mutex_lock(&mode->lock);
	if (!mode->known || poll(&changed, 1, 0) != 0)
		look(mode, device);
	bool kept = mode->kept;
	(void)pthread_mutex_unlock(&mode->lock);
	return kept;
}
