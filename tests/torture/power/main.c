/* The command line of the guest program; see power.h. */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/reboot.h>
#include <sys/syscall.h>
#include <unistd.h>

static int insmod(int argc, char **argv)
{
	for (int i = 0; i < argc; i++) {
		int fd = open(argv[i], O_RDONLY | O_CLOEXEC);
		if (fd < 0 || (syscall(SYS_finit_module, fd, "", 0) < 0 && errno != EEXIST)) {
			fprintf(stderr, "insmod %s: %s\n", argv[i], strerror(errno));
			return 1;
		}
		(void)close(fd);
	}
	return 0;
}

static int mark(const char *device, const char *text)
{
	struct ack ack;
	char where[128];

	(void)snprintf(where, sizeof(where), "dm:%s", device);
	int r = ack_open(&ack, where);
	if (r == 0)
		r = ack_write(&ack, text);
	if (r < 0)
		fprintf(stderr, "mark %s: %s\n", text, strerror(-r));
	return r < 0;
}

int main(int argc, char **argv)
{
	if (argc > 1 && strcmp(argv[1], "work") == 0)
		return power_work(argc - 2, argv + 2);
	if (argc > 1 && strcmp(argv[1], "insmod") == 0)
		return insmod(argc - 2, argv + 2);
	if (argc == 4 && strcmp(argv[1], "mark") == 0)
		return mark(argv[2], argv[3]);
	if (argc == 2 && strcmp(argv[1], "off") == 0) /* only for the guest */
		return getpid() == 1 && reboot(RB_POWER_OFF) < 0;
	fprintf(stderr, "usage: power insmod FILE... | mark DEVICE TEXT | off | work OPTION...\n");
	return 2;
}
