/*
 * A library to preload: it holds a worker at a reply.
 *
 *     LD_PRELOAD=late_reply.so LATE_REPLY=DIR protofs mount...
 *
 * While DIR/PID exists, a worker pauses after it has sent data to that process. It then aborts if the data has changed,
 * because the kernel could still have been copying it.
 *
 * If DIR/write exists, a worker removes it, and never answers its write.
 */
#define FUSE_USE_VERSION 35

#include <dlfcn.h>
#include <fuse_lowlevel.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr int POLL_US = 20000;

union next {
	void *symbol;
	int (*reply_buf)(fuse_req_t req, const char *buf, size_t size);
	int (*reply_write)(fuse_req_t req, size_t count);
};

int fuse_reply_buf(fuse_req_t req, const char *buf, size_t size)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_reply_buf")};
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%d", getenv("LATE_REPLY"), fuse_req_ctx(req)->pid);
	if (size == 0 || access(path, F_OK) != 0)
		return next.reply_buf(req, buf, size);

	char *sent = malloc(size);
	if (!sent)
		abort();
	memcpy(sent, buf, size);
	const int r = next.reply_buf(req, buf, size);
	while (access(path, F_OK) == 0)
		(void)usleep(POLL_US); /* sleeps: between polls */
	if (memcmp(sent, buf, size) != 0) {
		(void)fputs("invariant broken: a reply was freed while it was being sent\n",
			    stderr);
		abort();
	}
	free(sent);
	return r;
}

int fuse_reply_write(fuse_req_t req, size_t count)
{
	const union next next = {.symbol = dlsym(RTLD_NEXT, "fuse_reply_write")};
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/write", getenv("LATE_REPLY"));
	if (unlink(path) == 0)
		(void)pause();
	return next.reply_write(req, count);
}
