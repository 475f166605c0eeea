/* Invalidates the kernel's caches, with writers=any in threads of its own; see notifier.h. */
#include "fs/core/notifier.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/cond.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"

constexpr int POLL_MS = 50; /* for an interrupted caller */
constexpr int IDLE_WAIT_MS = 2000;
constexpr int REFUSAL_WAIT_MS = 1000;
constexpr int THREADS_MAX = WORKERS_THREADS_MAX;

struct notifier {
	struct mutex lock; /* protects the rest, and the states of all jobs */
	pthread_cond_t changed;
	unsigned threads;
	bool is_stopped;
};

/* Its thread frees an ABANDONED job, and its caller one that is DONE. */
struct job {
	struct fs *fs;
	enum { JOB_RUNNING, JOB_DONE, JOB_ABANDONED } state;
	struct invalidation what;
	bool is_watched;
	int stat_fd; /* if it IS_WATCHED, its thread's `stat` in /proc during the call; or -1 */
	char name[];
};

int notifier_new(struct notifier **ret)
{
	struct notifier *notifier = calloc(1, sizeof(*notifier));

	if (!notifier)
		return -ENOMEM;
	mutex_init(&notifier->lock, "fs.notifier");
	cond_init_monotonic(&notifier->changed);
	*ret = notifier;
	return 0;
}

void notifier_free(struct notifier *notifier)
{
	if (!notifier)
		return;
	pthread_cond_destroy(&notifier->changed);
	mutex_done(&notifier->lock);
	free(notifier);
}

/*
 * A reply cannot raise the size, since the kernel ignores the attributes of each request that an
 * invalidation has overtaken. Storing the last byte does. A write may have replaced that byte meanwhile.
 */
static void raise_size(struct fs *fs, const struct invalidation *what)
{
	struct fuse_bufvec bytes = FUSE_BUFVEC_INIT(1);
	char last = what->last;

	bytes.buf[0].mem = &last;
	(void)fuse_lowlevel_notify_store(fs->session, what->id, (off_t)what->end - 1, &bytes, 0);
	(void)fuse_lowlevel_notify_inval_inode(fs->session, what->id, (off_t)what->end - 1, 1);
}

/* ENOENT means that the kernel has nothing cached. Other errors occur only at unmount. */
void notifier_send_directly(struct fs *fs, const struct invalidation *what)
{
	if (what->name)
		(void)fuse_lowlevel_notify_inval_entry(fs->session, what->id, what->name,
						       strlen(what->name));
	else
		(void)fuse_lowlevel_notify_inval_inode(fs->session, what->id, (off_t)what->offset,
						       (off_t)what->size);
	if (what->end > 0)
		raise_size(fs, what);
}

static void *run_job(void *arg)
{
	struct job *job = arg;
	struct notifier *notifier = job->fs->notifier;
	const int stat_fd = job->is_watched ? open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC)
					    : -1;

	mutex_lock(&notifier->lock);
	job->stat_fd = stat_fd;
	mutex_unlock(&notifier->lock);
	notifier_send_directly(job->fs, &job->what);
	mutex_lock(&notifier->lock);
	if (stat_fd >= 0)
		close(stat_fd);
	if (job->state == JOB_ABANDONED)
		free(job);
	else
		job->state = JOB_DONE;
	notifier->threads--;
	(void)pthread_cond_broadcast(&notifier->changed);
	mutex_unlock(&notifier->lock);
	return nullptr;
}

/* Lock held. nullptr: there is no memory or thread for it. */
static struct job *start_job(struct fs *fs, const struct invalidation *what, bool is_watched)
{
	const size_t name_size = what->name ? strlen(what->name) + 1 : 0;
	struct job *job = fs->notifier->threads < THREADS_MAX ? malloc(sizeof(*job) + name_size)
							      : nullptr;
	pthread_t thread;

	if (!job)
		return nullptr;
	*job = (struct job){.fs = fs,
			    .state = JOB_RUNNING,
			    .what = *what,
			    .is_watched = is_watched,
			    .stat_fd = -1};
	if (what->name)
		job->what.name = memcpy(job->name, what->name, name_size);
	if (pthread_create(&thread, nullptr, run_job, job) != 0) {
		free(job);
		return nullptr;
	}
	(void)pthread_detach(thread);
	fs->notifier->threads++;
	return job;
}

/* Lock held. */
static int await_job(struct notifier *notifier, struct job *job, const struct fs_request *request)
{
	while (job->state == JOB_RUNNING) {
		const struct timespec until = cond_deadline(POLL_MS);
		if (notifier->is_stopped || (request && request_interrupted(request))) {
			job->state = JOB_ABANDONED;
			return notifier->is_stopped ? -ECANCELED : -EINTR;
		}
		(void)cond_timedwait(&notifier->changed, &notifier->lock, &until);
	}
	free(job);
	return 0;
}

/* The end of the role waits for it. */
static int send_here(struct fs *fs, const struct invalidation *what)
{
	if (!workers_notify(fs->workers))
		return -ECANCELED;
	notifier_send_directly(fs, what);
	workers_notified(fs->workers);
	return 0;
}

int notifier_send(struct fs *fs, const struct invalidation *what, const struct fs_request *request)
{
	struct notifier *notifier = fs->notifier;

	if (!fs->client)
		return send_here(fs, what);
	mutex_lock(&notifier->lock);
	const bool is_stopped = notifier->is_stopped;
	struct job *job = is_stopped ? nullptr : start_job(fs, what, false);
	const bool has_started = job != nullptr;
	const int r = has_started ? await_job(notifier, job, request) : -ECANCELED;
	mutex_unlock(&notifier->lock);
	return has_started || is_stopped ? r : send_here(fs, what);
}

/* Lock held. Whether the thread of a running JOB sleeps uninterruptibly, as it does at a locked page. */
static bool is_blocked(const struct job *job)
{
	char stat[64] = {};

	if (job->stat_fd < 0 || pread(job->stat_fd, stat, sizeof(stat) - 1, 0) < 0)
		return false;
	const char *name_end = strrchr(stat, ')');
	return name_end && strncmp(name_end, ") D", 3) == 0;
}

/*
 * The kernel does not tell whether the write holds a page's lock. It does if it ends inside a page that
 * was not cached. That page is the last to be dropped, and no read uses its contents.
 */
void notifier_drop_refused(struct fs *fs, const struct invalidation *what)
{
	struct notifier *notifier = fs->notifier;
	const uint64_t deadline_ms = clock_now_ms() + REFUSAL_WAIT_MS;

	mutex_lock(&notifier->lock);
	struct job *job = notifier->is_stopped ? nullptr : start_job(fs, what, true);
	while (job && job->state == JOB_RUNNING && !is_blocked(job) &&
	       clock_now_ms() < deadline_ms) {
		const struct timespec until = cond_deadline(1);
		(void)cond_timedwait(&notifier->changed, &notifier->lock, &until);
	}
	if (job && job->state == JOB_RUNNING)
		job->state = JOB_ABANDONED;
	else
		free(job);
	mutex_unlock(&notifier->lock);
}

void fs_invalidate_entry(struct fs *fs, uint64_t parent, const char *name)
{
	(void)notifier_send(fs, &(struct invalidation){.id = parent, .name = name}, nullptr);
}

void fs_invalidate_data(struct fs *fs, uint64_t id)
{
	(void)notifier_send(fs, &(struct invalidation){.id = id}, nullptr);
}

void fs_invalidate_attr(struct fs *fs, uint64_t id)
{
	if (!workers_notify(fs->workers))
		return;
	(void)fuse_lowlevel_notify_inval_inode(fs->session, id, -1, 0);
	workers_notified(fs->workers);
}

void notifier_stop(struct notifier *notifier, bool stopped)
{
	mutex_lock(&notifier->lock);
	notifier->is_stopped = stopped;
	(void)pthread_cond_broadcast(&notifier->changed);
	mutex_unlock(&notifier->lock);
}

bool notifier_await_idle(struct notifier *notifier)
{
	const struct timespec until = cond_deadline(IDLE_WAIT_MS);
	int r = 0;

	mutex_lock(&notifier->lock);
	while (r == 0 && notifier->threads > 0)
		r = cond_timedwait(&notifier->changed, &notifier->lock, &until);
	const bool is_idle = notifier->threads == 0;
	mutex_unlock(&notifier->lock);
	return is_idle;
}
