/* Prepares posix_spawnp(3). */
#include "base/os/spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <unistd.h>

int spawn_detached(char *const argv[], char *const env[], const char *directory, int output_fd,
		   int error_fd, pid_t *ret)
{
	posix_spawn_file_actions_t files;
	posix_spawnattr_t attributes;
	sigset_t none, all;

	/* In glibc, these cannot fail. */
	(void)sigemptyset(&none);
	(void)sigfillset(&all);
	(void)posix_spawn_file_actions_init(&files);
	(void)posix_spawnattr_init(&attributes);
	(void)posix_spawnattr_setsigmask(&attributes, &none);
	(void)posix_spawnattr_setsigdefault(&attributes, &all);
	(void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
							    POSIX_SPAWN_SETSID);

	int r = posix_spawn_file_actions_adddup2(&files, output_fd, STDOUT_FILENO);
	if (r == 0)
		r = error_fd >= 0
			    ? posix_spawn_file_actions_adddup2(&files, error_fd, STDERR_FILENO)
			    : posix_spawn_file_actions_addopen(&files, STDERR_FILENO, "/dev/null",
							       O_WRONLY, 0);
	if (r == 0)
		r = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY,
						     0);
	if (r == 0) /* libraries open descriptors without O_CLOEXEC */
		r = posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);
	if (r == 0 && directory && access(directory, X_OK) == 0)
		r = posix_spawn_file_actions_addchdir_np(&files, directory);
	if (r == 0)
		r = posix_spawnp(ret, argv[0], &files, &attributes, argv, env);
	(void)posix_spawnattr_destroy(&attributes);
	(void)posix_spawn_file_actions_destroy(&files);
	return -r;
}

int spawn_kill_on_hangup(int fd, pid_t group)
{
	if (fcntl(fd, F_SETOWN, -group) < 0 || fcntl(fd, F_SETSIG, SIGKILL) < 0)
		return -errno;
	return fcntl(fd, F_SETFL, O_ASYNC) < 0 ? -errno : 0;
}
