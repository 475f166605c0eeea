/* Runs a child process with posix_spawnp(3). */
#include "process/child.h"

#include <errno.h>
#include <spawn.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

int spawn_and_wait(const char *const argv[])
{
	return spawn_into(argv, STDOUT_FILENO);
}

int spawn_into(const char *const argv[], int output)
{
	posix_spawn_file_actions_t actions;
	int status = 0;
	pid_t pid = -1;

	int r = -posix_spawn_file_actions_init(&actions);
	if (r < 0)
		return r;
	if (output != STDOUT_FILENO)
		r = -posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
	if (r == 0) /* It changes no argument, whatever its type says. */
		r = -posix_spawnp(&pid, argv[0], &actions, nullptr, (char *const *)(uintptr_t)argv,
				  environ);
	(void)posix_spawn_file_actions_destroy(&actions);
	if (r < 0)
		return r;
	while (waitpid(pid, &status, 0) < 0)
		if (errno != EINTR)
			return -errno;
	return WIFEXITED(status) && WEXITSTATUS(status) == 0 ? 0 : -EIO;
}
