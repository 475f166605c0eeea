/* Judges the owner, the mode and the mount of a secret file. */
#include "base/os/secret_file.h"
#include "base/attr.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

static mode_t tolerated_bits(int fd, const struct stat *st)
{
	const bool is_our_group = st->st_gid == getegid() || group_member(st->st_gid);
	struct statvfs mount;

	if (fstatvfs(fd, &mount) == 0 && (mount.f_flag & ST_RDONLY))
		return S_IRWXG | S_IROTH | S_IXOTH;
	return is_our_group && (st->st_uid == 0 || !(st->st_mode & S_IWUSR)) ? S_IRGRP : 0;
}

int secret_file_check(int fd, const char *path, struct reterr *err)
{
	struct stat st;

	if (fstat(fd, &st) < 0)
		return reterr_set(err, -EACCES, "cannot stat %s: %s", path, strerror(errno));
	if (!S_ISREG(st.st_mode))
		return 0;
	if (st.st_uid != geteuid() && st.st_uid != 0)
		return reterr_set(
			err, -EACCES,
			"%s belongs to user %u, not to the user running protofs: chown it", path,
			(unsigned)st.st_uid);
	if (st.st_mode & (S_IRWXG | S_IRWXO) & ~tolerated_bits(fd, &st))
		return reterr_set(err, -EACCES,
				  "%s has mode %04o%s and holds secrets: chmod 600 %s", path,
				  (unsigned)st.st_mode & 07777,
				  st.st_mode & S_IROTH ? " (world-readable)" : "", path);
	return 0;
}

int secret_file_check_path(const char *path, struct reterr *err)
{
	static const char *const marks[] = {
		"sig=", "key=", "secret=", "token=", "==", "ya29.", "\"", "\n"};

	for (size_t i = 0; i < ARRAY_SIZE(marks); i++)
		if (strcasestr(path, marks[i]) && access(path, F_OK) < 0)
			return reterr_set(err, -EINVAL,
					  "a secret in place of a path: save it in a private file");
	return 0;
}
