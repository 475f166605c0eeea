/* Signal handling, and the routing of callbacks to a filesystem that comes and goes. */
#include "daemon/state/notify.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <time.h>

#include "base/clock.h"
#include "base/lock.h"
#include "daemon/state/lifecycle.h"
#include "fs/fs.h"
#include "process/log.h"

/*
 * The filesystem being served, or nullptr. `reporting` keeps it alive during a callback. The signal
 * handler needs no lock: only the main thread and the threads that serve requests unblock the
 * signals, and none does while the filesystem is suspended or freed.
 */
static _Atomic(struct fs *) serving;
static struct mutex reporting = MUTEX_INITIALIZER("daemon.notify.reporting");

/* Reports queued for the next filesystem's .ctl/errors. Under `reporting`. */
static struct {
	bool wanted;
	unsigned count;
	struct reterr events[8];
} early;

static const int stop_signals[] = {SIGTERM, SIGINT, SIGHUP};

constexpr int ECHO_MS = 1000; /* timeout(1) and sudo can deliver one signal twice */

static _Atomic(uint64_t) first_signal_ms;
static atomic_bool signalled_again;

/* SIGHUP does not count: a terminal that closes says nothing about the upload. */
static void take_signal(int number)
{
	const uint64_t now_ms = clock_now_ms();
	uint64_t first_ms = 0;

	(void)lifecycle_step(ON_STOP);
	if (number != SIGHUP &&
	    !atomic_compare_exchange_strong(&first_signal_ms, &first_ms, now_ms) &&
	    now_ms >= first_ms + ECHO_MS)
		atomic_store(&signalled_again, true);
}

static void on_stop_signal(int number)
{
	int saved_errno = errno;
	struct fs *fs = atomic_load(&serving);
	take_signal(number);
	if (fs)
		fs_stop(fs);
	errno = saved_errno;
}

static sigset_t stop_set(void)
{
	sigset_t set;
	(void)sigemptyset(&set);
	for (size_t i = 0; i < ARRAY_SIZE(stop_signals); i++)
		(void)sigaddset(&set, stop_signals[i]);
	return set;
}

void notify_block_signals(void)
{
	const sigset_t set = stop_set();
	(void)pthread_sigmask(SIG_BLOCK, &set, nullptr);
}

void notify_handle_signals(bool foreground)
{
	struct sigaction action = {.sa_handler = on_stop_signal, .sa_flags = SA_RESTART};
	struct sigaction hangup = {};
	const sigset_t set = stop_set();

	(void)sigemptyset(&action.sa_mask);
	(void)sigaction(SIGHUP, nullptr, &hangup);
	for (size_t i = 0; i < ARRAY_SIZE(stop_signals); i++)
		(void)sigaction(stop_signals[i], &action, nullptr);
	if (foreground && hangup.sa_handler == SIG_IGN)
		(void)signal(SIGHUP, SIG_IGN);
	(void)pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
}

void notify_report(void *arg, const struct reterr *event)
{
	mutex_lock(&reporting);
	struct fs *fs = atomic_load(&serving);
	const bool kept = !fs && early.wanted && early.count < ARRAY_SIZE(early.events);
	if (fs)
		fs_report(fs, event);
	if (kept)
		early.events[early.count++] = *event;
	mutex_unlock(&reporting);
	if (!fs && !kept)
		log_event(arg, event);
}

void notify_queue_reports(void)
{
	mutex_lock(&reporting);
	early.wanted = true;
	mutex_unlock(&reporting);
}

void notify_set_fs(struct fs *fs)
{
	mutex_lock(&reporting);
	atomic_store(&serving, fs);
	for (unsigned i = 0; i < early.count; i++)
		if (fs)
			fs_report(fs, &early.events[i]);
		else
			log_event(nullptr, &early.events[i]);
	early.count = 0;
	early.wanted = false;
	/* Deliver a role change or a stop that was requested before FS existed. */
	if (fs && lifecycle_state() >= LIFECYCLE_DRAINING)
		fs_stop(fs);
	mutex_unlock(&reporting);
}

void notify_reopen(void *)
{
	mutex_lock(&reporting);
	(void)lifecycle_step(ON_REOPEN);
	struct fs *fs = atomic_load(&serving);
	if (fs)
		fs_stop(fs);
	mutex_unlock(&reporting);
}

static void await_signal(uint64_t wait_ms)
{
	const struct timespec wait = {.tv_sec = (time_t)(wait_ms / 1000),
				      .tv_nsec = (long)(wait_ms % 1000) * 1000000};
	sigset_t set = stop_set();

	const int number = sigtimedwait(&set, nullptr, &wait);
	if (number > 0)
		take_signal(number);
}

bool notify_sleep(uint64_t wait_ms)
{
	if (lifecycle_state() != LIFECYCLE_STOPPING)
		await_signal(wait_ms);
	return lifecycle_state() != LIFECYCLE_STOPPING;
}

bool notify_signalled(void)
{
	return atomic_load(&first_signal_ms) != 0;
}

bool notify_signalled_again(void)
{
	await_signal(0);
	return atomic_load(&signalled_again);
}

void notify_replicated(void *)
{
	mutex_lock(&reporting);
	struct fs *fs = atomic_load(&serving);
	if (fs)
		fs_replicated(fs);
	mutex_unlock(&reporting);
}
