/* Writes and reads the symlinks in /run/protofs; see store_link.h. */
#include "process/store_link.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define DIRECTORY "/run/protofs"

constexpr int NAME_SIZE = 48;

static const char *name_of(dev_t device, char name[static NAME_SIZE])
{
	(void)snprintf(name, NAME_SIZE, DIRECTORY "/%u:%u", major(device), minor(device));
	return name;
}

bool store_link_prepare(void)
{
	/* Like the mount table, the links are public. */
	return geteuid() == 0 && (mkdir(DIRECTORY, 0755) == 0 || errno == EEXIST) &&
	       access(DIRECTORY, W_OK) == 0;
}

int store_link_write(dev_t device, const char *store)
{
	char name[NAME_SIZE];

	(void)unlink(name_of(device, name));
	return symlink(store, name) < 0 ? -errno : 0;
}

bool store_link_read(dev_t device, char ret[static PATH_MAX])
{
	char name[NAME_SIZE];
	const ssize_t n = readlink(name_of(device, name), ret, PATH_MAX - 1);

	if (n > 0)
		ret[n] = '\0';
	return n > 0;
}
