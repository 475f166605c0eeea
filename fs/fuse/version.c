/* Checks the version of libfuse, at build time and at run time, and that of the kernel. */
#include "fs/fuse/version.h"

#include <errno.h>
#include <string.h>
#include <sys/utsname.h>

#if FUSE_MAJOR_VERSION != 3 || FUSE_VERSION < FUSE_MAKE_VERSION(3, 10)
#error "protofs needs libfuse 3.10 or later of the 3 series"
#endif

int version_check(struct reterr *err)
{
	/* Symbol versioning rejects most older libraries, but not all. */
	if (fuse_version() < FUSE_MAKE_VERSION(3, 10) || fuse_version() >= FUSE_MAKE_VERSION(4, 0))
		return reterr_set(
			err, -ENOTSUP,
			"protofs needs libfuse 3.10 or later of the 3 series, but found %s",
			fuse_pkgversion());
	return 0;
}

int version_check_kernel(struct reterr *err)
{
	struct utsname kernel;

	if (uname(&kernel) < 0 || strverscmp(kernel.release, "5.10") >= 0)
		return 0;
	return reterr_set(
		err, -ENOTSUP,
		"Linux %s is older than 5.10, the oldest kernel that protofs is tested on: "
		"some operations may fail until you upgrade it",
		kernel.release);
}

const char *version_text(void)
{
	return fuse_pkgversion();
}
