/* Remembers the threads that sync files; see syncers.h. */
#include "fs/core/syncers.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/clock.h"
#include "fs/fuse/process.h"

constexpr int RECENT_S = 10;

void syncers_add(struct syncers *syncers, pid_t thread, uint64_t id)
{
	if (thread == 0)
		return;
	syncers->slots[thread % SYNCERS_MAX] = (clock_now_ms() / 1000 + RECENT_S) << 32 |
					       (uint32_t)thread;
	syncers->files[thread % SYNCERS_MAX] = id;
}

/* -1 if the slot is empty or has expired. */
static pid_t thread_in(uint64_t slot, uint64_t now_s)
{
	return slot >> 32 > now_s ? (pid_t)(uint32_t)slot : -1;
}

uint64_t syncers_take_file(struct syncers *syncers, pid_t thread)
{
	const uint64_t id = atomic_exchange(&syncers->files[thread % SYNCERS_MAX], 0);

	return thread_in(syncers->slots[thread % SYNCERS_MAX], clock_now_ms() / 1000) == thread ? id
												: 0;
}

bool syncers_include(const struct syncers *syncers, pid_t thread)
{
	const uint64_t now_s = clock_now_ms() / 1000;
	pid_t process;

	if (thread_in(syncers->slots[thread % SYNCERS_MAX], now_s) == thread)
		return true;
	if (process_of_thread(thread, &process) < 0)
		return false;
	for (size_t i = 0; i < SYNCERS_MAX; i++) {
		const pid_t other = thread_in(syncers->slots[i], now_s);
		/* Signal 0 only tests whether the process has that thread. */
		if (other > 0 && (syscall(SYS_tgkill, process, other, 0) == 0 || errno == EPERM))
			return true;
	}
	return false;
}
