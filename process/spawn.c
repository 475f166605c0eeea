/* Runs a child process with posix_spawnp(3). */
#include "process/spawn.h"

#include <errno.h>
#include <spawn.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

int spawn_and_wait(const char *const argv[])
{
	int status = 0;
	pid_t pid;

	/* It changes no argument, whatever its type says. */
	int r = -posix_spawnp(&pid, argv[0], NULL, NULL, (char *const *)(uintptr_t)argv, environ);
	if (r < 0)
		return r;
	while (waitpid(pid, &status, 0) < 0)
		if (errno != EINTR)
			return -errno;
	return WIFEXITED(status) && WEXITSTATUS(status) == 0 ? 0 : -EIO;
}
