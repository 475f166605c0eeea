/* Starts a program in a session of its own, which cannot prompt on our terminal, and can be killed as a whole. */
#ifndef PROTOFS_BASE_OS_SPAWN_H
#define PROTOFS_BASE_OS_SPAWN_H

#include <sys/types.h>

/* It has no input, and no other descriptors. DIRECTORY may be nullptr. An ERROR_FD of -1 discards. */
int spawn_detached(char *const argv[], char *const env[], const char *directory, int output_fd,
		   int error_fd, pid_t *ret);
/* Makes the kernel kill process GROUP when the peer of the idle socket FD is closed. */
int spawn_kill_on_hangup(int fd, pid_t group);

#endif
