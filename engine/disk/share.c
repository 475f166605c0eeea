/*
 * Protects the latency of short commits from long reads and writes.
 *
 * A commit waits behind the device queue twice, for its writes and for its flush, and a few queued
 * MiB take as long as a hundred commits. While short commits are active, long requests are
 * therefore issued in sequential slices; otherwise whole, which is faster. Each short commit
 * extends that period slightly, so occasional background commits cost a stream little.
 *
 * Slices do not help once a disk has reached its limit of throughput. So this file also times commits
 * and long transfers for the pacer, which keeps bulk work below that limit.
 */
#include "base/clock.h"
#include "engine/disk/path.h"
#include "engine/disk/posix.h"

constexpr int SHORT_SIZE_MAX = 128 << 10;
constexpr int COMMIT_WORTH_MS = 50;
constexpr int AHEAD_MAX_MS = 500;

static size_t job_size(const struct disk_job *job)
{
	size_t size = 0;

	for (unsigned i = 0; i < job->write_count; i++)
		size += disk_write_size(&job->writes[i]);
	return size;
}

/* ---- Slices ---- */

void posix_share_note(struct posix_disk *disk, const struct disk_job *job)
{
	if (job->no_flush || job_size(job) > SHORT_SIZE_MAX)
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

/* ---- The pacer ---- */

struct posix_use posix_share_begin_transfer(struct posix_disk *disk, uint64_t size)
{
	if (size <= SHORT_SIZE_MAX)
		return (struct posix_use){};
	mutex_lock(&disk->pacer_lock);
	pacer_begin_transfer(&disk->pacer, clock_now_us());
	mutex_unlock(&disk->pacer_lock);
	return (struct posix_use){.long_size = size};
}

/* The bytes that JOB sends to the device. Those of a buffered write go there with the next flush. */
static uint64_t take_device_size(const struct disk_job *job)
{
	struct posix_file *file = posix_file_of(job->file);

	if (!job->no_flush)
		return job_size(job) + atomic_exchange(&file->buffered, 0);
	if (posix_file_is_direct(file))
		return job_size(job);
	atomic_fetch_add(&file->buffered, job_size(job));
	return 0;
}

/* Only logs are DISK_DIRECT. If some data was written ahead, the job merely ends a long transfer. */
static bool is_short_commit(const struct disk_job *job)
{
	const struct posix_file *file = posix_file_of(job->file);

	return file->direct && !job->no_flush && !atomic_load(&file->unflushed) &&
	       job_size(job) <= SHORT_SIZE_MAX;
}

struct posix_use posix_share_begin(struct posix_disk *disk, const struct disk_job *jobs,
				   size_t count)
{
	uint64_t size = 0;
	size_t commits = 0;

	for (size_t i = 0; i < count; i++) {
		if (is_short_commit(&jobs[i]))
			commits++;
		else if (!posix_file_of(jobs[i].file)->writes_whole) /* those serve the commits */
			size += take_device_size(&jobs[i]);
	}
	struct posix_use use = posix_share_begin_transfer(disk, size);
	use.commit = commits == 0       ? POSIX_NO_COMMIT
		     : commits == count ? POSIX_SHORT_COMMIT
					: POSIX_BULK_COMMIT;
	use.began_us = clock_now_us();
	return use;
}

void posix_share_advance(struct posix_disk *disk, struct posix_use *use, uint64_t size)
{
	use->counted += size;
	mutex_lock(&disk->pacer_lock);
	pacer_note_progress(&disk->pacer, clock_now_us(), size);
	mutex_unlock(&disk->pacer_lock);
}

void posix_share_end(struct posix_disk *disk, const struct posix_use *use)
{
	if (use->long_size == 0 && use->commit == POSIX_NO_COMMIT)
		return;
	mutex_lock(&disk->pacer_lock);
	if (use->long_size > 0)
		pacer_end_transfer(&disk->pacer, clock_now_us(), use->long_size - use->counted);
	if (use->commit == POSIX_SHORT_COMMIT)
		pacer_note_commit(&disk->pacer, clock_now_us(), use->began_us);
	else if (use->commit == POSIX_BULK_COMMIT)
		pacer_note_bulk_commit(&disk->pacer);
	mutex_unlock(&disk->pacer_lock);
}

uint64_t posix_pace_ms(struct disk *base, uint64_t size)
{
	struct posix_disk *disk = posix_disk_of(base);

	mutex_lock(&disk->pacer_lock);
	const uint64_t delay_us = pacer_admit_us(&disk->pacer, clock_now_us(), size);
	mutex_unlock(&disk->pacer_lock);
	return delay_us / 1000;
}
