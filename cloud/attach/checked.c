/* The mark is an empty file. */
#include "cloud/attach/checked.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"

constexpr char CHECKED_FILE[] = "cloud.checked";

static int open_store(const char *store)
{
	return open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

int checked_clear(const char *store, struct reterr *err)
{
	CLEANUP(fd_close) int dir = open_store(store);
	const bool gone = dir >= 0 && (unlinkat(dir, CHECKED_FILE, 0) == 0 || errno == ENOENT);
	/* An earlier process may have been killed between these two steps. */
	const int r = gone ? io_sync_dir(dir) : -errno;

	if (r == 0)
		return 0;
	return reterr_set(
		err, r,
		"cannot delete the store's cloud.checked: %s. Delete that file, and mount again",
		strerror(-r));
}

void checked_set(const char *store)
{
	(void)io_save(store, CHECKED_FILE, "", 0, nullptr);
}

bool checked_is_set(const char *store)
{
	CLEANUP(fd_close) int dir = open_store(store);

	return dir >= 0 && faccessat(dir, CHECKED_FILE, F_OK, 0) == 0;
}
