/* A library to preload into a command: .ctl/call is missing, as with a daemon up to version 0.7.0. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#define NEXT(name) ((typeof(&(name)))(uintptr_t)dlsym(RTLD_NEXT, #name))

/* With _FORTIFY_SOURCE, a call without a mode comes here. */
int fortified_openat(int at, const char *path, int flags) __asm__("__openat64_2");

int openat64(int at, const char *path, int flags, ...)
{
	mode_t mode = 0;
	va_list args;

	if (strcmp(path, ".ctl/call") == 0) {
		errno = ENOENT;
		return -1;
	}
	va_start(args, flags);
	if (flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE)
		mode = va_arg(args, mode_t);
	va_end(args);
	return NEXT(openat64)(at, path, flags, mode);
}

int fortified_openat(int at, const char *path, int flags)
{
	return openat64(at, path, flags, 0);
}
