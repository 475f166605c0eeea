/* The state of the pool and its threads. Private to worker.c and worker_pool.c. */
#ifndef PROTOFS_FS_FUSE_WORKER_H
#define PROTOFS_FS_FUSE_WORKER_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "fs/fuse/callers.h"
#include "fs/fuse/connection.h"
#include "fs/fuse/spin.h"
#include "fs/fuse/worker_pool.h"

/* One thread. Fields are private to it, unless they name the pool's lock. */
struct worker {
	struct workers *workers;
	pthread_t thread;
	struct fuse_buf request;
	const void *served; /* the current request; nullptr once freed */
	void *scratch;
	size_t scratch_size;
	bool is_large;         /* its operation uses more than WORKERS_LARGE_SIZE of its buffers */
	bool is_large_blocked; /* counted in workers.large_blocked */
	bool is_large_late;    /* counted in workers.large_late */
	bool is_waiting;       /* its operation has called workers_wait_long() */
	bool is_syncing;       /* counted in workers.callers */
	size_t large_size;     /* of its request, if that is large; otherwise 0 */
	bool listening;        /* counted in workers.listening */
	struct worker *next;   /* pool's lock */
	struct worker *next_idle; /* pool's lock */
	sem_t wake;               /* wakes an idle worker, to listen or to exit */
};

/* A request to be served in the next run. The number of blocked callers bounds the list. */
struct postponed {
	struct postponed *next;
	size_t size;
	uint64_t bytes[];
};

struct workers {
	struct workers_options options;
	struct connection connection;
	atomic_bool ended; /* the run has to end */
	sem_t wake;        /* posted when ENDED is set, and by workers_poll() */
	struct spin spin;
	struct callers callers;
	atomic_bool is_ready;
	atomic_bool repeats; /* requests of the last run are left */

	struct mutex lock;     /* a leaf */
	struct worker *all;    /* all that were started; lock */
	struct worker *idle;   /* those with buffers first, the most recently used in front; lock */
	unsigned idle_keeping; /* idle workers with buffers; lock */
	unsigned threads;      /* lock */
	unsigned large_blocked; /* lock */
	unsigned large_late;    /* workers that took a large buffer after blocking; lock */
	size_t waiting_size;    /* the sum of large_size over the waiting workers; lock */
	pthread_cond_t large_freed;
	atomic_uint listening;   /* changes under the lock */
	struct standby *standby; /* exists during a run */
	bool is_standby_armed;   /* only while LISTENING is 0; lock */
	unsigned eager;          /* replacements left that bypass the standby; lock */
	unsigned notifying;      /* notifications in progress; lock */
	pthread_cond_t notified;
	bool quiescing;              /* no new notification may start; lock */
	bool ending;                 /* lock */
	int result;                  /* lock */
	struct postponed *postponed; /* lock */
};

/* nullptr if the calling thread is not a worker. */
struct worker *worker_current(void);
void worker_free_buffers(struct worker *worker);
/* Lock held. Starts a listening worker. On failure the pool continues at its current size. */
int workers_add(struct workers *workers);
/* Lock held. Wakes all waiting workers so that they exit. */
void workers_dismiss(struct workers *workers);
/* The standby has seen a request. Callers overlap, so the next replacements will be needed too. */
void workers_on_unread_request(void *arg);

/* time_slice.c: the scheduling of a thread that callers wait for. */

/*
 * Gives the calling thread the shortest time slice, so that on waking it preempts a running program
 * instead of queueing behind it. Its share of the CPU stays the same, so this needs no privilege.
 * No effect before Linux 6.12, or under a policy other than the default.
 */
void time_slice_shorten(void);

#endif
