/* Watches the FUSE device with epoll while all workers are blocked; see standby.h. */
#include "fs/fuse/standby.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/invariant.h"

struct standby {
	int device, epoll;
	int stop; /* an eventfd */
	pthread_t thread;
	void (*on_request)(void *arg);
	void *arg;
};

static void *standby_run(void *arg)
{
	struct standby *standby = arg;

	for (;;) {
		struct epoll_event event;
		if (epoll_wait(standby->epoll, &event, 1, -1) < 0)
			invariant(errno == EINTR);
		else if (event.data.fd == standby->stop)
			return nullptr;
		else
			standby->on_request(standby->arg);
	}
}

static int watch(struct standby *standby, int fd)
{
	struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.fd = fd};

	return epoll_ctl(standby->epoll, EPOLL_CTL_ADD, fd, &event) < 0 ? -errno : 0;
}

static void standby_free(struct standby *standby)
{
	if (standby->stop >= 0)
		close(standby->stop);
	if (standby->epoll >= 0)
		close(standby->epoll);
	free(standby);
}

int standby_start(int device, void (*on_request)(void *arg), void *arg, struct standby **ret)
{
	struct standby *standby = malloc(sizeof(*standby));
	if (!standby)
		return -ENOMEM;
	*standby = (struct standby){.device = device, .on_request = on_request, .arg = arg};
	standby->epoll = epoll_create1(EPOLL_CLOEXEC);
	standby->stop = standby->epoll < 0 ? -1 : eventfd(0, EFD_CLOEXEC);

	int r = standby->stop < 0 ? -errno : watch(standby, standby->stop);
	if (r == 0)
		r = -pthread_create(&standby->thread, nullptr, standby_run, standby);
	if (r != 0) {
		standby_free(standby);
		return r;
	}
	*ret = standby;
	return 0;
}

void standby_stop(struct standby *standby)
{
	if (!standby)
		return;
	(void)eventfd_write(standby->stop, 1);
	pthread_join(standby->thread, nullptr);
	standby_free(standby);
}

int standby_arm(struct standby *standby)
{
	return watch(standby, standby->device);
}

/* An empty event mask is not enough: the device would still wake the thread for each request. */
void standby_disarm(struct standby *standby)
{
	(void)epoll_ctl(standby->epoll, EPOLL_CTL_DEL, standby->device, nullptr);
}
