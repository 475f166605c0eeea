/* Released versions accept these files with any mode, so an open one is no error. */
#include "cmd/common/args.h"

#include <fcntl.h>

#include "base/fd.h"
#include "base/os/secret_file.h"
#include "process/log.h"

void secret_args_warn(const char *path)
{
	CLEANUP(fd_close) int fd = open(path, O_PATH | O_CLOEXEC);
	struct reterr why = {};

	if (fd >= 0 && secret_file_check(fd, path, &why) < 0)
		log_warning("%s", why.text);
}
