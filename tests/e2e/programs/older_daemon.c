/* A library to preload into a command: its daemon claims the version $DAEMON_VERSION, or none, as 0.8.0 does. */
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#define NEXT(name) ((typeof(&(name)))(uintptr_t)dlsym(RTLD_NEXT, #name))

ssize_t getxattr(const char *path, const char *name, void *value, size_t size)
{
	const char *version = getenv("DAEMON_VERSION");

	if (strcmp(name, "user.protofs.version") != 0)
		return NEXT(getxattr)(path, name, value, size);
	if (version)
		return snprintf(value, size, "%s", version);
	errno = ENODATA;
	return -1;
}
