/*
 * Mode bits do not stop root, and a read-only bind mount becomes writable when it propagates to
 * another mount namespace. A read-only superblock has neither defect.
 */
#include "daemon/guard/guard.h"

#include <errno.h>
#include <sys/mount.h>
#include <sys/statvfs.h>

int cover_mountpoint(const char *directory)
{
	struct statvfs st;

	if (statvfs(directory, &st) < 0)
		return -errno;
	if (st.f_flag & ST_RDONLY)
		return 0;
	if (mount("protofs-not-mounted", directory, "tmpfs",
		  MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC, "mode=755,size=4k") < 0)
		return -errno;
	return 0;
}
