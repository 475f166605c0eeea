/*
 * A library to preload: it lets later requests overtake those of a killed process.
 *
 *     LD_PRELOAD=pause_killed.so PAUSE_KILLED=DIR protofs mount...
 *
 * While DIR/PID exists, a request of that process finds its interrupt waiting when it blocks, and
 * its worker pauses after the early reply. A busy machine causes the same order by chance.
 */
#define FUSE_USE_VERSION 35

#include <dlfcn.h>
#include <errno.h>
#include <fuse_lowlevel.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

constexpr int POLL_US = 1000;

union next {
	void *symbol;
	void (*interrupt_func)(fuse_req_t req, fuse_interrupt_func_t func, void *data);
	int (*reply_err)(fuse_req_t req, int err);
};

static bool is_chosen(pid_t pid)
{
	const char *directory = getenv("PAUSE_KILLED");
	char path[PATH_MAX];

	return directory && snprintf(path, sizeof(path), "%s/%d", directory, (int)pid) > 0 &&
	       access(path, F_OK) == 0;
}

void fuse_req_interrupt_func(fuse_req_t req, fuse_interrupt_func_t func, void *data)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_req_interrupt_func")};

	if (func && is_chosen(fuse_req_ctx(req)->pid))
		func(req, data);
	else
		next.interrupt_func(req, func, data);
}

int fuse_reply_err(fuse_req_t req, int err)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_reply_err")};
	const pid_t pid = fuse_req_ctx(req)->pid;

	int r = next.reply_err(req, err);
	while (err == EINTR && is_chosen(pid))
		(void)usleep(POLL_US); /* sleeps: between polls */
	return r;
}
