/*
 * A library to preload: a read fails with EIO if it would return the marker below. A test fills a
 * sector with the marker. Like a bad sector of a disk, it then follows its file through renames, and
 * heals when it is overwritten.
 *
 * Reads through io_uring or stdio see the marker instead (PROTOFS_DISK_PATH=threads).
 */
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define NEXT(name) ((typeof(&(name)))(uintptr_t)dlsym(RTLD_NEXT, #name))

static const char marker[] = "\xba\xd5\xec\x70\x12\xe1\x0e\x10";

static ssize_t checked(int fd, void *data, ssize_t size)
{
	struct stat status;

	if (size <= 0 || !memmem(data, (size_t)size, marker, sizeof(marker) - 1) ||
	    fstat(fd, &status) < 0 || !S_ISREG(status.st_mode))
		return size;
	memset(data, 0xee, (size_t)size);
	errno = EIO;
	return -1;
}

ssize_t read(int fd, void *data, size_t size)
{
	return checked(fd, data, NEXT(read)(fd, data, size));
}

ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
	return checked(fd, data, NEXT(pread64)(fd, data, size, offset));
}
