/* The entry point of protofs: prepares the process, and runs the command line. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cloud/s3/providers/renewer.h"
#include "cmd/commands.h"
#include "process/exit_code.h"
#include "process/inherited.h"
#include "process/log.h"

/*
 * If a standard descriptor is closed, the next file opened, such as the store's lock, would receive
 * our messages. Open /dev/null there, in the wrong direction so that using it still fails.
 */
static int fill_standard_descriptors(void)
{
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
		if (fcntl(fd, F_GETFD) >= 0)
			continue;
		/* open() returns the lowest free descriptor, FD. Children must inherit it. */
		if (open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) < 0)
			return -errno;
	}
	return 0;
}

int main(int argc, char **argv)
{
	int r = fill_standard_descriptors();
	if (r < 0) {
		log_error("cannot open /dev/null for a standard descriptor that is closed: %s",
			  strerror(-r));
		return EXIT_CODE_FAILED;
	}
	inherited_signals();
	s3_renewer_share();
	/* mount(8) removes PATH, and libc's default lacks /usr/local, where credential helpers live. */
	(void)setenv("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", 0);
	if (argc > 2 && strcmp(argv[1], "--complete") == 0) {
		complete(argv + 2, (size_t)argc - 2);
		return EXIT_CODE_DONE;
	}
	return commands_run(argc, argv);
}
