/* Asks the scheduler for short time slices. */
#include "fs/fuse/worker.h"

#include <sched.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr int SLICE_MIN_NS = 100000;

/* The argument of sched_setattr(2), which glibc declares only since 2.41. */
struct scheduling {
	uint32_t size, policy;
	uint64_t flags;
	int32_t nice;
	uint32_t priority;
	uint64_t runtime_ns, deadline_ns, period_ns;
};

void time_slice_shorten(void)
{
	struct scheduling scheduling = {.size = sizeof(scheduling)};

	if (syscall(SYS_sched_getattr, 0, &scheduling, sizeof(scheduling), 0) < 0 ||
	    scheduling.policy != SCHED_OTHER)
		return;
	scheduling.runtime_ns = SLICE_MIN_NS;
	(void)syscall(SYS_sched_setattr, 0, &scheduling, 0); /* a refusal costs only latency */
}
