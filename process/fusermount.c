/* Finds out why fusermount3 ran unprivileged; it only reports "Operation not permitted". */
#include "process/fusermount.h"

#include <errno.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/attr.h"

static int diagnose_file(const char *path, const struct stat *st, struct reterr *err)
{
	struct statvfs disk;

	if (!(st->st_mode & S_ISUID))
		return reterr_set(
			err, -EPERM,
			"%s lacks the setuid bit, so only root can mount. An administrator "
			"can restore it with `chmod u+s %s`",
			path, path);
	if (statvfs(path, &disk) == 0 && disk.f_flag & ST_NOSUID)
		return reterr_set(err, -EPERM,
				  "%s is on a nosuid filesystem, so only root can mount", path);
	if (prctl(PR_GET_NO_NEW_PRIVS, 0UL, 0UL, 0UL, 0UL) == 1)
		return reterr_set(err, -EPERM,
				  "the setuid bit of %s has no effect under no_new_privs "
				  "(systemd's NoNewPrivileges=), so only root can mount",
				  path);
	return 0;
}

int fusermount_diagnose(struct reterr *err)
{
	/* libfuse prefers the directory that it was built for to PATH. */
	static const char *const paths[] = {"/usr/bin/fusermount3", "/bin/fusermount3",
					    "/usr/local/bin/fusermount3"};
	struct stat st;

	for (size_t i = 0; geteuid() != 0 && i < ARRAY_SIZE(paths); i++)
		if (stat(paths[i], &st) == 0)
			return diagnose_file(paths[i], &st, err);
	return 0;
}

int fusermount_diagnose_unmount(struct reterr *err)
{
	/* fusermount3 mounts without this file, but looks up the mount's owner in it. */
	if (geteuid() == 0 || access("/etc/mtab", F_OK) == 0 || errno != ENOENT)
		return 0;
	return reterr_set(err, -EPERM,
			  "/etc/mtab is missing, so only root can unmount. An administrator can "
			  "create it with `ln -s /proc/self/mounts /etc/mtab`");
}

const char *fusermount_confinement(void)
{
	/* Only root can read which profiles are loaded, and what they have denied. */
	if (geteuid() == 0 || access("/etc/apparmor.d/fusermount3", F_OK) < 0 ||
	    access("/etc/apparmor.d/disable/fusermount3", F_OK) == 0)
		return "";
	return ". AppArmor confines fusermount3 on this system, and may have denied the mount: use "
	       "a directory under your home, /mnt, /media or /tmp, or have an administrator allow "
	       "this one in /etc/apparmor.d/local/fusermount3";
}
