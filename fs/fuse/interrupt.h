/*
 * What a signal does to a request that waits.
 *
 * If the signal kills the caller, this file answers the request with EINTR, and the result of the operation is dropped.
 * If the caller handles the signal, nothing happens, as on a local filesystem: programs take an EINTR of fsync, close or
 * stat for a failure of the disk.
 *
 * The kernel reports only the first signal of a request. So a caller who survives it is watched from then on, since a
 * later signal may kill it.
 *
 * The kernel also reports the signal that killed a process for each close of its exit. Such a request can have a grace
 * period, so that the close takes effect before the parent learns of the exit.
 *
 * Two threads may want to answer a request: the one that runs the operation, and the one that sees the signal. interrupt_take_reply()
 * decides. The loser must not touch the request, which no longer exists.
 */
#ifndef PROTOFS_FS_FUSE_INTERRUPT_H
#define PROTOFS_FS_FUSE_INTERRUPT_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

struct fuse_req;

/*
 * Which callers a signal interrupts. A caller in another PID namespace is invisible, so the effect
 * of its signal is unknown.
 */
enum interrupt_mode {
	INTERRUPT_KILLABLE, /* a killed caller, or an invisible one after INTERRUPT_UNSEEN_MS */
	/* only a caller known to be killed, which cannot retry the operation */
	INTERRUPT_IF_KILLED,
	INTERRUPT_CANCELLABLE, /* as KILLABLE, and a caller that handles SIGINT, SIGTERM, SIGHUP or SIGQUIT */
	INTERRUPT_ANY_SIGNAL, /* every signalled caller */
};

constexpr int INTERRUPT_UNSEEN_MS = 30000;
constexpr int INTERRUPT_GRACE_MS = 1000;
/* After one has expired there is none for this long, since the process may have many files. */
constexpr int INTERRUPT_GRACE_PAUSE_MS = 10000;
constexpr int INTERRUPT_POLL_MS = 200; /* how often interrupt_poll() is to be called */

/* ---- The callers that are watched ------------------------------------------------------------- */

struct interrupt_watch_options {
	/* The first caller is watched: from now on call interrupt_poll() every INTERRUPT_POLL_MS. Must not wait. */
	void (*begin)(void *arg);
	/* A request was answered with EINTR: an operation that waits for the cloud on its behalf may stop. Must not wait. */
	void (*answered)(void *arg);
	void *arg;
};

struct interrupt_watch;
[[nodiscard]] int interrupt_watch_new(const struct interrupt_watch_options *options,
				      struct interrupt_watch **ret);
void interrupt_watch_free(
	struct interrupt_watch *watch); /* accepts nullptr; no request may be waiting */

/* Answers the requests of callers that are being killed. Returns false when no caller is left to watch. */
bool interrupt_poll(struct interrupt_watch *watch);

/* ---- A request that waits --------------------------------------------------------------------- */

enum interrupt_state {
	INTERRUPT_NONE = 0, /* not armed: an interrupt has no effect */
	INTERRUPT_ARMING,
	INTERRUPT_EARLY, /* interrupted while it was being armed */
	INTERRUPT_WAITING,
	INTERRUPT_ANSWERED,
};

/* Zeroed: INTERRUPT_NONE. */
struct interrupt_wait {
	struct fuse_req *req; /* this and the next three: set by interrupt_arm */
	struct interrupt_watch *watch;
	enum interrupt_mode mode;
	pid_t caller;
	bool has_grace; /* may be set before interrupt_arm */
	_Atomic enum interrupt_state state;
	atomic_bool signalled; /* the caller survived a signal, and is watched */

	/* The list of those that are watched. Protected by the watch's lock. */
	uint64_t signalled_ms;
	struct interrupt_wait *next, **link;
};

/*
 * From now on, a signal to the thread CALLER (0: unknown) answers REQ, if MODE says so. Only the first call for a wait
 * counts: an operation that must not be done twice keeps its mode.
 */
void interrupt_arm(struct interrupt_wait *wait, struct interrupt_watch *watch, struct fuse_req *req,
		   pid_t caller, enum interrupt_mode mode);

/*
 * Returns true if the thread that calls this must answer the request, and false if it was answered with EINTR. WAIT can be
 * freed afterwards.
 */
[[nodiscard]] bool interrupt_take_reply(struct interrupt_wait *wait);

/* As interrupt_take_reply(), but the request goes on. Until it is armed again, no signal answers it. */
[[nodiscard]] bool interrupt_disarm(struct interrupt_wait *wait);

static inline bool interrupt_armed(const struct interrupt_wait *wait)
{
	return atomic_load(&wait->state) != INTERRUPT_NONE;
}

static inline bool interrupt_answered(const struct interrupt_wait *wait)
{
	return atomic_load(&wait->state) == INTERRUPT_ANSWERED;
}

#endif
