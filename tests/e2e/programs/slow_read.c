/*
 * A library to preload: it makes each read of the disk slow, and can hold the readers.
 *
 *     LD_PRELOAD=slow_read.so SLOW_READ=DIR protofs mount...
 *
 * While DIR exists, a thread that reads creates a subdirectory in it, and waits.
 */
#include <dlfcn.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define NEXT(name) ((typeof(&(name)))(uintptr_t)dlsym(RTLD_NEXT, #name))

constexpr int LATENCY_US = 1000;

ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%d", getenv("SLOW_READ"), gettid());
	(void)mkdir(path, 0700);
	do
		(void)usleep(LATENCY_US); /* sleeps: a slow request */
	while (access(path, F_OK) == 0);
	return NEXT(pread64)(fd, data, size, offset);
}
