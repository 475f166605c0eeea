/*
 * A worker pool that runs the system calls of a commit in parallel when io_uring is unavailable.
 *
 * A task lives on its caller's stack, and stays queued until its last part is taken. Parts are
 * taken and completed under the mutex, so no worker touches a finished task. The caller also runs
 * parts, and all of them if there is no worker.
 */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#include "base/lock.h"
#include "engine/disk/posix.h"

constexpr int HELPERS_MAX = 4;

struct task {
	disk_task_fn *fn;
	void *arg;
	size_t count;
	size_t next; /* the next part to take */
	size_t done;
	struct task *later;
};

struct disk_workers {
	struct mutex mutex;      /* guards the rest, and every task in the list */
	pthread_cond_t wanted;   /* a task with parts to take, or stopping */
	pthread_cond_t finished; /* a task's last part is done */
	struct task *tasks;      /* that have parts to take, the oldest first */
	unsigned idle;
	unsigned count;
	bool stopping;
	pthread_t threads[HELPERS_MAX];
};

/* Takes the next part of TASK; the last one takes TASK off the list. The mutex is held. */
static size_t part_take(struct disk_workers *workers, struct task *task)
{
	size_t index = task->next++;
	if (task->next < task->count)
		return index;
	struct task **link = &workers->tasks;
	while (*link != task)
		link = &(*link)->later;
	*link = task->later;
	return index;
}

/* The mutex is held, but not while the part runs. */
static void part_run(struct disk_workers *workers, struct task *task)
{
	size_t index = part_take(workers, task);
	mutex_unlock(&workers->mutex);
	task->fn(task->arg, index);
	mutex_lock(&workers->mutex);
	if (++task->done == task->count)
		pthread_cond_broadcast(&workers->finished);
}

static void *worker_main(void *arg)
{
	struct disk_workers *workers = arg;

	mutex_lock(&workers->mutex);
	while (!workers->stopping) {
		if (workers->tasks) {
			part_run(workers, workers->tasks);
			continue;
		}
		workers->idle++;
		cond_wait(&workers->wanted, &workers->mutex);
		workers->idle--;
	}
	mutex_unlock(&workers->mutex);
	return nullptr;
}

/* Starts a worker with all signals blocked. The mutex is held. */
static void worker_start(struct disk_workers *workers)
{
	sigset_t all;
	sigset_t old;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &old);
	if (pthread_create(&workers->threads[workers->count], nullptr, worker_main, workers) == 0)
		workers->count++;
	(void)pthread_sigmask(SIG_SETMASK, &old, nullptr);
}

void disk_workers_run(struct disk_workers *workers, disk_task_fn *fn, void *arg, size_t count)
{
	if (count == 0)
		return;
	if (count == 1) {
		fn(arg, 0);
		return;
	}
	struct task task = {.fn = fn, .arg = arg, .count = count};

	mutex_lock(&workers->mutex);
	struct task **link = &workers->tasks;
	while (*link)
		link = &(*link)->later;
	*link = &task;
	if (!workers->idle && workers->count < HELPERS_MAX)
		worker_start(workers);
	for (size_t i = 1; i < count && i <= workers->idle; i++)
		pthread_cond_signal(&workers->wanted);
	while (task.next < task.count)
		part_run(workers, &task);
	while (task.done < task.count)
		cond_wait(&workers->finished, &workers->mutex);
	mutex_unlock(&workers->mutex);
}

int disk_workers_new(struct disk_workers **ret)
{
	struct disk_workers *workers = calloc(1, sizeof(*workers));
	if (!workers)
		return -ENOMEM;
	mutex_init(&workers->mutex, "engine.disk_workers");
	(void)pthread_cond_init(&workers->wanted, nullptr);
	(void)pthread_cond_init(&workers->finished, nullptr);
	*ret = workers;
	return 0;
}

void disk_workers_free(struct disk_workers *workers)
{
	if (!workers)
		return;
	mutex_lock(&workers->mutex);
	workers->stopping = true;
	pthread_cond_broadcast(&workers->wanted);
	mutex_unlock(&workers->mutex);
	for (unsigned i = 0; i < workers->count; i++)
		(void)pthread_join(workers->threads[i], nullptr);
	(void)pthread_cond_destroy(&workers->finished);
	(void)pthread_cond_destroy(&workers->wanted);
	mutex_done(&workers->mutex);
	free(workers);
}
