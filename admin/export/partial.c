/* Publishes a file under its final name. */
#include "admin/export/partial.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

void partial_init(struct partial *partial, uint64_t id, bool overwrite)
{
	(void)snprintf(partial->name, sizeof(partial->name), PARTIAL_PREFIX "%016" PRIx64, id);
	partial->overwrite = overwrite;
}

int partial_check(const struct partial *partial, int at, const char *name)
{
	struct stat st;

	if (fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode))
		return -EISDIR;
	return partial->overwrite ? 0 : -EEXIST;
}

int partial_publish(const struct partial *partial, int at, const char *name)
{
	if (renameat2(at, partial->name, at, name, partial->overwrite ? 0 : RENAME_NOREPLACE) == 0)
		return 0;
	/* NFS lacks RENAME_NOREPLACE. */
	if (errno != EINVAL || linkat(at, partial->name, at, name, 0) < 0)
		return -errno;
	partial_discard(partial, at);
	return 0;
}

void partial_discard(const struct partial *partial, int at)
{
	(void)unlinkat(at, partial->name, 0);
}
