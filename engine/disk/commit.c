/*
 * A disk commit: the writes of all jobs in parallel, then one flush per file in parallel.
 *
 *  1. With io_uring, all writes but the longest are submitted, and the caller performs that one
 *     (4-10 % faster than submitting all; linked or drained operations are slower, registered
 *     files and buffers gain nothing). Otherwise the caller and a worker pool share the writes.
 *  2. A single direct write to an otherwise clean file uses RWF_DSYNC, which saves a round trip
 *     (14 % of a commit of one part and the root log).
 *  3. The remaining files are flushed in the same way. The caller flushes a lone file itself,
 *     since io_uring would only pass it to a worker thread.
 *
 * While short commits are active (share.c), long writes are issued in slices before step 1. A job
 * whose write failed is not flushed. A commit never allocates memory.
 */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/disk/path.h"
#include "engine/disk/posix.h"

constexpr int PARTS_MAX = DISK_RING_OPS_MAX;
constexpr int JOBS_MAX =
	PARTS_MAX / (DISK_WRITES_MAX + 1); /* of one round: all writes and all flushes */
constexpr int JOB_DURABLE = 1;             /* interim result: no flush is needed */

/* What can run in parallel: one write, or the flush of a job's file. */
struct part {
	struct disk_job *job;           /* nullptr once its result is collected */
	const struct disk_write *write; /* nullptr: the flush */
	struct posix_write progress;
	bool durable; /* RWF_DSYNC: no flush depends on this write */
	bool over;
	int result; /* POSIX_WRITE_..., 0 for a flush, or -errno */
};

struct round {
	struct posix_disk *disk;
	struct disk_ring *ring; /* nullptr: worker threads */
	size_t slice;           /* longer writes are issued first, in slices */
	struct posix_use use;
	size_t count;
	struct part *parts; /* space for PARTS_MAX */
};

/* ---- One part ---- */

static struct posix_file *part_file(const struct part *part)
{
	return posix_file_of(part->job->file);
}

static void part_run(struct part *part)
{
	part->result = part->write ? posix_write_run(&part->progress)
				   : posix_file_flush(part_file(part));
	part->over = true;
}

static void part_task(void *parts, size_t index)
{
	part_run((struct part *)parts + index);
}

static void part_prepare(const struct part *part, struct disk_ring_op *ret)
{
	if (!part->write) {
		posix_flush_begin(part_file(part));
		*ret = (struct disk_ring_op){.fd = part_file(part)->fd};
		return;
	}
	*ret = (struct disk_ring_op){
		.fd = posix_write_fd(&part->progress),
		.iov = part->write->iov,
		.iov_count = posix_write_iov_count(&part->progress),
		.offset = part->write->offset,
		.flags = posix_write_flags(&part->progress),
	};
}

/* Handles a completion, and finishes a short or interrupted operation synchronously. */
static void part_conclude(struct part *part, int result)
{
	int r = part->write ? posix_write_account(&part->progress, result)
			    : posix_flush_account(part_file(part), result);
	if (r == POSIX_WRITE_GO_ON) {
		part_run(part);
		return;
	}
	part->result = r;
	part->over = true;
}

/* ---- Several parts ---- */

/* Submits the operations [FIRST, LAST), and runs any that the kernel rejects synchronously. */
static void ring_submit(struct round *round, size_t first, size_t last)
{
	struct disk_ring_op ops[PARTS_MAX];

	for (size_t i = first; i < last; i++)
		part_prepare(&round->parts[i], &ops[i]);
	size_t submitted = disk_ring_submit(round->ring, ops, first, last);
	for (size_t i = first + submitted; i < last; i++)
		part_run(&round->parts[i]);
}

/* Waits for all operations, or only for those that a flush must follow. */
static void ring_wait(struct round *round, bool durable_too)
{
	for (size_t i = 0; i < round->count; i++) {
		struct part *part = &round->parts[i];
		while (!part->over && (durable_too || !part->durable)) {
			int result;
			size_t index = disk_ring_wait(round->ring, &result);
			part_conclude(&round->parts[index], result);
		}
	}
}

/*
 * Moves the longest write that needs a flush to the end, for the caller to perform. The others then
 * complete first, and are reaped without a system call.
 */
static void own_part_last(struct round *round)
{
	struct part *last = &round->parts[round->count - 1];
	struct part *own = last;
	for (struct part *part = round->parts; part < last; part++) {
		if (part->durable == own->durable ? part->progress.size > own->progress.size
						  : own->durable)
			own = part;
	}
	struct part copy = *last;
	*last = *own;
	*own = copy;
}

/* Runs the operations from FIRST on. RWF_DSYNC writes may still be in flight on return. */
static void run_parts(struct round *round, size_t first)
{
	size_t count = round->count - first;
	if (count == 0)
		return;
	if (count > 1 && !round->ring && round->disk->rings)
		round->ring = disk_ring_take(round->disk->rings);
	if (!round->ring) {
		disk_workers_run(round->disk->workers, part_task, &round->parts[first], count);
		return;
	}
	ring_submit(round, first, round->count - 1);
	part_run(&round->parts[round->count - 1]);
	ring_wait(round, false);
}

/* ---- A round ---- */

/* Whether a write can make JOB durable by itself: nothing else of its file waits for a flush. */
static bool job_is_single(const struct disk_job *job)
{
	const struct posix_file *file = posix_file_of(job->file);
	return job->write_count == 1 && !job->no_flush && posix_file_is_direct(file) &&
	       disk_write_size(&job->writes[0]) > 0 && !atomic_load(&file->unflushed);
}

/* Rejects misaligned writes on every backend, not only under O_DIRECT. */
static int job_check(const struct disk_job *job)
{
	if (!posix_file_of(job->file)->direct)
		return 0;
	for (unsigned i = 0; i < job->write_count; i++) {
		if (!disk_write_is_aligned(&job->writes[i]))
			return -EINVAL;
	}
	return 0;
}

static int write_slices(struct round *round, const struct disk_job *job,
			const struct disk_write *write)
{
	struct posix_write progress;
	int r;

	posix_write_begin(&progress, posix_file_of(job->file), write, false);
	progress.slice = round->slice;
	do {
		const size_t before = progress.done;
		r = posix_write_step(&progress);
		if (progress.direct && progress.done > before)
			posix_share_advance(round->disk, &round->use, progress.done - before);
	} while (r == POSIX_WRITE_GO_ON);
	return r < 0 ? r : 0;
}

static void add_writes(struct round *round, struct disk_job *job)
{
	job->result = job_check(job);
	if (job->result < 0)
		return;
	const size_t slice = posix_file_of(job->file)->writes_whole ? SIZE_MAX : round->slice;
	bool durable = job_is_single(job) && disk_write_size(&job->writes[0]) <= slice;
	if (durable)
		job->result = JOB_DURABLE;
	for (unsigned i = 0; i < job->write_count && job->result >= 0; i++) {
		const size_t size = disk_write_size(&job->writes[i]);
		if (size > slice)
			job->result = write_slices(round, job, &job->writes[i]);
		if (size == 0 || size > slice)
			continue;
		struct part *part = &round->parts[round->count++];
		*part = (struct part){.job = job, .write = &job->writes[i], .durable = durable};
		posix_write_begin(&part->progress, posix_file_of(job->file), part->write, durable);
	}
}

/* Hands the results of finished parts to their jobs; the first failure of a job stays. */
static void settle(struct round *round)
{
	for (size_t i = 0; i < round->count; i++) {
		struct part *part = &round->parts[i];
		struct disk_job *job = part->job;
		if (!part->over || !job)
			continue;
		part->job = nullptr;
		if (job->result < 0)
			continue;
		if (part->result < 0)
			job->result = part->result;
		else if (!part->write)
			job->result = JOB_DURABLE;
		else if (part->durable && part->result != POSIX_WRITE_DURABLE)
			job->result = 0; /* it was resumed without RWF_DSYNC */
	}
}

static void run_round(struct posix_disk *disk, struct disk_job *jobs, size_t count)
{
	struct part parts[PARTS_MAX];
	struct round round = {.disk = disk,
			      .slice = posix_share_slice(disk),
			      .use = posix_share_begin(disk, jobs, count),
			      .parts = parts};

	for (size_t i = 0; i < count; i++)
		add_writes(&round, &jobs[i]);
	if (round.count > 1)
		own_part_last(&round);
	run_parts(&round, 0);
	settle(&round);

	size_t first = round.count;
	for (size_t i = 0; i < count; i++) {
		if (jobs[i].result == 0 && !jobs[i].no_flush)
			round.parts[round.count++] = (struct part){.job = &jobs[i]};
	}
	run_parts(&round, first);
	if (round.ring) {
		ring_wait(&round, true);
		disk_ring_put(disk->rings, round.ring);
	}
	settle(&round);

	for (size_t i = 0; i < count; i++) {
		/* Flush the jobs whose RWF_DSYNC write fell back to a plain one. */
		if (jobs[i].result == 0 && !jobs[i].no_flush)
			jobs[i].result = posix_file_flush(posix_file_of(jobs[i].file));
		else if (jobs[i].result == JOB_DURABLE)
			jobs[i].result = 0;
		posix_share_note(disk, &jobs[i]);
	}
	posix_share_end(disk, &round.use);
}

/* The open files of a deleted store still take writes and flushes, but vanish when they are closed. */
static bool is_deleted(const struct posix_disk *disk)
{
	struct stat st;

	return disk->lock_fd >= 0 && fstat(disk->lock_fd, &st) == 0 && st.st_nlink == 0 &&
	       faccessat(disk->dir_fd, SUPERBLOCK_PATH, F_OK, 0) < 0 && errno == ENOENT;
}

int posix_commit(struct disk *disk, struct disk_job *jobs, size_t count)
{
	int first = 0;
	for (size_t done = 0; done < count;) {
		size_t some = count - done < JOBS_MAX ? count - done : JOBS_MAX;
		run_round(posix_disk_of(disk), jobs + done, some);
		done += some;
	}
	const bool deleted = is_deleted(posix_disk_of(disk));
	for (size_t i = 0; i < count; i++) {
		if (deleted && !jobs[i].no_flush)
			jobs[i].result = -EIO;
		first = first ? first : jobs[i].result;
	}
	return first;
}

int posix_flush(struct disk_file *file)
{
	struct posix_disk *disk = posix_disk_of(file->disk);
	const struct posix_use use = posix_share_begin_transfer(
		disk, atomic_exchange(&posix_file_of(file)->buffered, 0));

	const int r = posix_file_flush(posix_file_of(file));
	posix_share_end(disk, &use);
	return is_deleted(disk) ? -EIO : r;
}
