/* Decides when a worker spins for the next request; spin.h has the rules. */
#include "fs/fuse/spin.h"

#include <poll.h>
#include <time.h>

#include "base/clock.h"

constexpr int SPIN_PREEMPTED_NS = 500000;
constexpr int SPIN_MISSES_MAX = 8;
constexpr int SPIN_TRIAL_NS = 20000000; /* several time slices */

static int64_t now_ns(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

void spin_pause(struct spin *spin, int64_t ns)
{
	const int64_t resumed_ns = atomic_load(&spin->paused_until_ns);

	if (ns < resumed_ns)
		return;
	int64_t pause_ns = ns - resumed_ns < SPIN_TRIAL_NS ? 2 * atomic_load(&spin->pause_ns) : 0;
	if (pause_ns < SPIN_PAUSE_MIN_NS)
		pause_ns = SPIN_PAUSE_MIN_NS;
	if (pause_ns > SPIN_PAUSE_MAX_NS)
		pause_ns = SPIN_PAUSE_MAX_NS;
	atomic_store(&spin->pause_ns, pause_ns);
	atomic_store(&spin->paused_until_ns, ns + pause_ns);
}

/* Polls FD from SINCE_NS on. Returns false on timeout. */
static bool spin_until_readable(struct spin *spin, int fd, int64_t since_ns)
{
	struct pollfd device = {.fd = fd, .events = POLLIN};

	for (int64_t before_ns = since_ns;;) {
		bool found = poll(&device, 1, 0) != 0;
		int64_t ns = now_ns();
		if (ns - before_ns > SPIN_PREEMPTED_NS)
			spin_pause(spin, ns);
		if (found || ns >= since_ns + spin->limit_ns)
			return found;
		before_ns = ns;
	}
}

struct spin_wait spin_begin(struct spin *spin, int fd)
{
	struct spin_wait wait = {.began_ns = now_ns()};

	if (atomic_load(&spin->in_burst) && wait.began_ns >= atomic_load(&spin->paused_until_ns) &&
	    !atomic_exchange(&spin->active, true)) {
		wait.missed = !spin_until_readable(spin, fd, wait.began_ns);
		if (!wait.missed)
			atomic_store(&spin->misses, 0);
		atomic_store(&spin->active, false);
	}
	wait.slept_ns = now_ns();
	return wait;
}

void spin_end(struct spin *spin, const struct spin_wait *wait)
{
	const int64_t ns = now_ns();

	atomic_store(&spin->in_burst, ns - wait->began_ns < 3 * spin->limit_ns);
	if (wait->missed && ns - wait->slept_ns < spin->limit_ns &&
	    atomic_fetch_add(&spin->misses, 1) + 1 >= SPIN_MISSES_MAX)
		spin_pause(spin, ns);
}
