/* Shows what a version has changed, by running diff(1) on copies in memory. */
#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/fd.h"
#include "cmd/backup/versions.h"
#include "process/child.h"

void versions_text_done(struct versions_text *text)
{
	buf_done(&text->bytes);
	*text = (struct versions_text){};
}

/* Returns a descriptor that a child inherits. RET_PATH names it there. */
[[nodiscard]] static int open_text(const struct versions_text *text, char ret_path[static 32])
{
	CLEANUP(fd_close) int fd = memfd_create("version", 0);

	const int r = fd < 0 ? -errno : fd_write(fd, text->bytes.data, text->bytes.size);
	(void)snprintf(ret_path, 32, "/proc/self/fd/%d", fd);
	return r < 0 ? r : fd_take(&fd);
}

int versions_diff(const struct versions_text *older, const struct versions_text *newer)
{
	char old_path[32], new_path[32];

	if (older->problem || newer->problem) {
		(void)printf("The versions are not compared: one %s\n",
			     older->problem ? older->problem : newer->problem);
		return 0;
	}
	CLEANUP(fd_close) int old_fd = open_text(older, old_path);
	CLEANUP(fd_close) int new_fd = open_text(newer, new_path);
	if (old_fd < 0 || new_fd < 0)
		return old_fd < 0 ? old_fd : new_fd;
	if (fflush(stdout) != 0)
		return -errno;
	/* Its exit status is 1 if the files differ, and it reports its own errors. */
	const int r = spawn_and_wait((const char *[]){"diff", "-u", "-L", older->label, "-L",
						      newer->label, old_path, new_path, nullptr});
	return r == -EIO ? 0 : r;
}
