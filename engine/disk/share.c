/*
 * Protects the latency of short commits from long reads and writes.
 *
 * A commit waits behind the device queue twice, for its writes and for its flush, and a few queued
 * MiB take as long as a hundred commits. While short commits are active, long requests are
 * therefore issued in sequential slices; otherwise whole, which is faster. Each short commit
 * extends that period slightly, so occasional background commits cost a stream little.
 */
#include "engine/disk/path.h"
#include "engine/disk/posix.h"

enum {
	SHORT_SIZE_MAX = 128 << 10,
	COMMIT_WORTH_MS = 50,
	AHEAD_MAX_MS = 500,
};

void posix_share_note(struct posix_disk *disk, const struct disk_job *job)
{
	size_t size = 0;

	for (unsigned i = 0; i < job->write_count; i++)
		size += disk_write_size(&job->writes[i]);
	if (job->no_flush || size > SHORT_SIZE_MAX)
		return;
	/* A concurrent update may be lost, which is harmless. */
	const uint64_t now_ms = disk->clock->now_ms(disk->clock);
	const uint64_t until_ms = atomic_load(&disk->shared_until_ms);
	const uint64_t ahead_ms = (until_ms > now_ms ? until_ms - now_ms : 0) + COMMIT_WORTH_MS;
	atomic_store(&disk->shared_until_ms,
		     now_ms + (ahead_ms < AHEAD_MAX_MS ? ahead_ms : AHEAD_MAX_MS));
}

size_t posix_share_slice(const struct posix_disk *disk)
{
	return disk->clock->now_ms(disk->clock) < atomic_load(&disk->shared_until_ms)
		       ? POSIX_SHARE_SLICE
		       : SIZE_MAX;
}
