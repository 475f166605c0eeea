/* The note is the empty file roots/encrypted. */
#include "admin/backup/backup_note.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/target.h"
#include "base/fd.h"
#include "base/io.h"
#include "process/log.h"
#include "store/config/bucket_format.h"

#define NOTE "encrypted"

static int open_roots(const char *dir)
{
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s/roots", dir) >= (int)sizeof(path))
		return -ENAMETOOLONG;
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static bool encrypts(const char *where)
{
	CLEANUP(bucket_format_done) struct bucket_format format = {0};
	char *store = NULL;

	if (target_store(where, &store, NULL) == 0)
		bucket_format_load(store, NULL, &format);
	free(store);
	return format.encrypted;
}

int backup_note_encryption(const char *where, const char *dir, struct reterr *err)
{
	bool noted;

	int r = backup_note_is_encrypted(dir, &noted, err);
	if (r < 0 || noted || !encrypts(where))
		return r;
	log_warning("the bucket of '%s' is encrypted, but the backup in '%s' is not", where, dir);
	CLEANUP(fd_close) int roots = open_roots(dir);
	r = roots < 0 ? roots : io_replace_file(roots, NOTE, "", 0, 0600);
	return r < 0 ? reterr_set(err, r, "cannot write roots/" NOTE ": %s", strerror(-r)) : 0;
}

int backup_note_is_encrypted(const char *dir, bool *ret, struct reterr *err)
{
	CLEANUP(fd_close) int roots = open_roots(dir);

	const int r = roots < 0 ? roots : faccessat(roots, NOTE, F_OK, 0) < 0 ? -errno : 0;
	*ret = r == 0;
	return r < 0 && r != -ENOENT && r != -ENOTDIR
		       ? reterr_set(err, r, "roots/" NOTE ": %s", strerror(-r))
		       : 0;
}
