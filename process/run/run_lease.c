/* A lease in the form of a byte-range lock; see run_lease.h. */
#include "process/run/run_lease.h"

#include <fcntl.h>
#include <string.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "process/run/run_lock.h"

/* An offset is bit 62, which run_lock.c leaves clear, a hash of the mountpoint's name, and a time. */
constexpr int NAME_BITS = 19;
constexpr int TIME_BITS = 42;

constexpr uint64_t TIME_END_MS = UINT64_C(1) << TIME_BITS;

static struct flock range(const char *mountpoint, short type, uint64_t from_ms, uint64_t until_ms)
{
	const char *name = basename(mountpoint);
	const uint64_t hash = hash64_of(name, strlen(name)) >> (64 - NAME_BITS);

	return (struct flock){.l_type = type,
			      .l_whence = SEEK_SET,
			      .l_start = (off_t)(UINT64_C(1) << 62 | hash << TIME_BITS | from_ms),
			      .l_len = (off_t)(until_ms - from_ms)};
}

void run_lease_init(struct run_lease *lease, const char *mountpoint, uint64_t from_ms)
{
	*lease = (struct run_lease){.mountpoint = mountpoint,
				    .directory = run_lock_open_directory(mountpoint),
				    .from_ms = from_ms};
}

void run_lease_done(struct run_lease *lease)
{
	atomic_store(&lease->until_ms, 0);
	fd_close(&lease->directory);
}

static uint64_t end_of(uint64_t promised_ms)
{
	if (promised_ms == RUN_LEASE_FOREVER)
		return TIME_END_MS - 1;
	return promised_ms == 0 ? 0 : promised_ms + RUN_LEASE_SLACK_MS;
}

void run_lease_renew(struct run_lease *lease, uint64_t promised_ms)
{
	const uint64_t now_ms = clock_now_ms(), before_ms = atomic_load(&lease->until_ms);
	const uint64_t until_ms = end_of(promised_ms);
	struct flock lock = until_ms != 0 && until_ms >= before_ms
				    ? range(lease->mountpoint, F_RDLCK, 0, until_ms)
				    : range(lease->mountpoint, F_UNLCK, until_ms, TIME_END_MS);

	/* A daemon that was frozen has yet to learn whether it was deposed. */
	if (before_ms != 0 && now_ms >= before_ms &&
	    now_ms + RUN_LEASE_WAIT_MS > atomic_load(&lease->from_ms))
		atomic_store(&lease->from_ms, now_ms + RUN_LEASE_WAIT_MS);
	if (lease->directory >= 0) /* on failure the lease expires, which the reaper reports */
		(void)fcntl(lease->directory, F_OFD_SETLK, &lock);
	atomic_store(&lease->until_ms, until_ms);
}

bool run_lease_is_valid(const struct run_lease *lease)
{
	return clock_now_ms() < atomic_load(&lease->until_ms);
}

bool run_lease_allows_start(const struct run_lease *lease)
{
	const uint64_t now_ms = clock_now_ms();

	return now_ms + RUN_LEASE_SLACK_MS < atomic_load(&lease->until_ms) &&
	       now_ms >= atomic_load(&lease->from_ms);
}

uint64_t run_lease_relay_ms(struct run_lease *lease)
{
	const uint64_t now_ms = clock_now_ms(), until_ms = atomic_load(&lease->until_ms);

	atomic_store(&lease->relayed, true);
	return until_ms > now_ms ? until_ms - now_ms : 0;
}

uint64_t run_lease_killed_by_ms(const struct run_lease *lease)
{
	const uint64_t now_ms = clock_now_ms(), until_ms = atomic_load(&lease->until_ms);
	/* The only member of a cluster has no successor, so nothing waits for its endless lease. */
	const bool lasts = atomic_load(&lease->relayed) && until_ms > now_ms &&
			   until_ms != end_of(RUN_LEASE_FOREVER);

	return (lasts ? until_ms : now_ms) + RUN_LEASE_KILL_MS;
}

bool run_lease_has_expired(int directory, const char *mountpoint, uint64_t now_ms)
{
	struct flock lock = range(mountpoint, F_WRLCK, now_ms, now_ms + 1);

	return fcntl(directory, F_OFD_GETLK, &lock) == 0 && lock.l_type == F_UNLCK;
}
