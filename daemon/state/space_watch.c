/* Polls the free space of a store's disk. */
#include "daemon/state/space_watch.h"

#include <string.h>
#include <sys/statvfs.h>

#include "daemon/state/notify.h"
#include "process/log.h"

constexpr int SPACE_POLL_MS = 1000;
constexpr int SPACE_POLLS_MAX = 300; /* then reopen anyway: statvfs does not show a raised quota */
constexpr int SPACE_GAIN_MIN = 1 << 20;

static uint64_t free_space(const char *path)
{
	struct statvfs disk;

	return statvfs(path, &disk) == 0 ? (uint64_t)disk.f_bfree * disk.f_frsize : 0;
}

static uint64_t poll_free_space(void *arg)
{
	struct space_watch *watch = arg;
	const uint64_t now = free_space(watch->store);

	if (now < watch->free_least)
		watch->free_least = now;
	if (now < watch->free_least + SPACE_GAIN_MIN && ++watch->polls < SPACE_POLLS_MAX)
		return SPACE_POLL_MS;
	notify_reopen(nullptr);
	return PERIODIC_IDLE;
}

void space_watch_start(struct space_watch *watch, const char *store)
{
	*watch = (struct space_watch){.store = store, .free_least = free_space(store)};
	const int r = periodic_start("space-watch", poll_free_space, watch, SPACE_POLL_MS,
				     &watch->worker);
	if (r < 0)
		log_warning(
			"cannot watch the disk of '%s' (%s): free some space, and mount it again",
			store, strerror(-r));
}

void space_watch_stop(struct space_watch *watch)
{
	periodic_stop(&watch->worker);
}
