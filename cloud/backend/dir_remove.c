/* Only empty directories and the seal are removed here, never a file of the user. */
#include "cloud/backend/dir_remove.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "cloud/backend/block_key.h"

int block_dir_seal(const char *path, struct reterr *err)
{
	const int flags = O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
	CLEANUP(fd_close) int top = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(fd_close) int seal = top < 0 ? -1 : openat(top, BLOCK_DIR_SEAL, flags, 0666);

	const int r = seal < 0 ? -errno : io_sync_dir(top);
	return r < 0 ? reterr_set(err, r, "cannot create %.300s/" BLOCK_DIR_SEAL ": %s", path,
				  strerror(-r))
		     : 0;
}

void block_dir_unseal(const char *path)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);

	if (top >= 0 && faccessat(top, BLOCK_DIR_SEAL, F_OK, 0) == 0)
		(void)unlinkat(top, BLOCK_DIR_SEAL, 0);
}

/* An interrupted put or deletion leaves the empty directory of a segment. */
static void remove_segments(int top, const char *prefix)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct uuid uuid;

	int r = dir_iter_open(top, prefix, &it);
	while (dir_iter_next(&it, &r))
		if (uuid_parse(it.name, &uuid) == 0)
			(void)unlinkat(it.fd, it.name, AT_REMOVEDIR);
	(void)unlinkat(top, prefix, AT_REMOVEDIR);
}

int block_dir_remove(const char *path, bool may_be_open, struct reterr *err)
{
	CLEANUP(fd_close) int top = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (top < 0 || faccessat(top, BLOCK_DIR_SEAL, F_OK, 0) < 0)
		return 0;
	remove_segments(top, BLOCK_KEY_SEGMENTS);
	remove_segments(top, BLOCK_KEY_INDEXES);
	(void)unlinkat(top, BLOCK_KEY_KEYS, AT_REMOVEDIR);
	(void)unlinkat(top, BLOCK_KEY_RECORDS, AT_REMOVEDIR);
	(void)unlinkat(top, BLOCK_KEY_PROBES, AT_REMOVEDIR);
	if (unlinkat(top, BLOCK_KEY_MANIFESTS, AT_REMOVEDIR) < 0 && errno != ENOENT)
		return 0;
	const int r = io_sync_dir(top);
	if (r < 0)
		return reterr_set(err, r, "cannot flush %.300s: %s", path, strerror(-r));
	(void)unlinkat(top, BLOCK_DIR_SEAL, 0);
	return rmdir(path) < 0 && may_be_open ? block_dir_seal(path, err) : 0;
}
