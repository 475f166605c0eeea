/*
 * A thread that runs one job repeatedly. Each job has its own thread, so a blocked job delays no
 * other. The thread takes no asynchronous signals.
 */
#ifndef PROTOFS_BASE_THREAD_PERIODIC_H
#define PROTOFS_BASE_THREAD_PERIODIC_H

#include <stdint.h>

/* A pause that only periodic_wake() ends. */
constexpr uint64_t PERIODIC_IDLE = UINT64_MAX;

struct periodic;

/* Runs with no lock held. Returns the pause before its next run, in milliseconds. */
typedef uint64_t periodic_job(void *arg);

/*
 * The first run follows a pause of FIRST_MS. NAME is a literal of at most 15 bytes, which `top -H`
 * shows. *WORKER is set before the job runs, and is nullptr after a failure: -ENOMEM; -EAGAIN no thread.
 */
[[nodiscard]] int periodic_start(const char *name, periodic_job *job, void *arg, uint64_t first_ms,
				 struct periodic **worker);
/* For the job: sleeps, and leaves wakeups pending. False, at once, if the worker is cancelled. */
bool periodic_sleep(struct periodic *worker, uint64_t wait_ms);

/* The rest accept a nullptr worker. Any thread may call the first two, under any lock. */

/* A run begins after this call, without a pause. Wakeups that precede one run are coalesced. */
void periodic_wake(struct periodic *worker);
/* No further run begins. Does not wait. */
void periodic_cancel(struct periodic *worker);
/* Cancels, and waits for the thread. Wakeups remain safe. Returns whether there was a thread. */
bool periodic_join(struct periodic *worker);
/* Joins and frees *WORKER, and sets it to nullptr. */
void periodic_stop(struct periodic **worker);

#endif
