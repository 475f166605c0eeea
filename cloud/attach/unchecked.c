/* The mark is an empty file. */
#include "cloud/attach/unchecked.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"

#define UNCHECKED_FILE "cloud.unchecked"

static int open_store(const char *store)
{
	return open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

void unchecked_set(const char *store)
{
	CLEANUP(fd_close) int dir = open_store(store);

	if (dir >= 0 && faccessat(dir, UNCHECKED_FILE, F_OK, 0) < 0)
		(void)!io_replace_file(dir, UNCHECKED_FILE, "", 0, 0600);
}

void unchecked_clear(const char *store)
{
	CLEANUP(fd_close) int dir = open_store(store);

	if (dir >= 0)
		(void)unlinkat(dir, UNCHECKED_FILE, 0);
}

bool unchecked_is_set(const char *store)
{
	CLEANUP(fd_close) int dir = open_store(store);

	return dir < 0 || faccessat(dir, UNCHECKED_FILE, F_OK, 0) == 0 || errno != ENOENT;
}
