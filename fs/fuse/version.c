/* Checks the kernel's version, and reports that of libfuse. */
#include "fs/fuse/version.h"

#include <errno.h>
#include <string.h>
#include <sys/utsname.h>

static bool kernel_is_at_least(const char *release, struct utsname *ret)
{
	return uname(ret) < 0 || strverscmp(ret->release, release) >= 0;
}

int version_check_idmap(struct reterr *err)
{
	struct utsname kernel;

	if (kernel_is_at_least("6.12", &kernel))
		return 0;
	return reterr_set(
		err, -ENOTSUP,
		"option idmap needs Linux 6.12, and this is %s: upgrade it, or see force_owner",
		kernel.release);
}

int version_check_kernel(struct reterr *err)
{
	struct utsname kernel;

	if (kernel_is_at_least("5.10", &kernel))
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
