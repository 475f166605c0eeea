/*
 * The worker pool of a mount, a variant of the Leader/Followers pattern.
 *
 *    idle --woken--> listening --workers_block()--> blocked --operation returns--> listening, or idle
 *
 * A few listening workers read requests and serve them directly. Before an operation blocks, its
 * worker stops counting as a listener. If none is left, another worker is woken or started: at once
 * if callers have overlapped lately, and otherwise when a request arrives (standby.h). So no request
 * changes threads, and a blocked operation delays no other. While callers are concurrent
 * (callers.h), spare workers listen too, and none spins.
 *
 * At most WORKERS_THREADS_MAX operations block at once, among them 8 large writes and 8 large
 * reads. Further requests stay queued in the kernel. An operation that waits for the remote
 * (workers_wait_long) gives up its place among those 8, so local ones never queue behind it.
 */
#ifndef PROTOFS_FS_FUSE_WORKER_POOL_H
#define PROTOFS_FS_FUSE_WORKER_POOL_H

#include <stddef.h>
#include <stdint.h>

/* Above the kernel's max_background, because all background requests may block. */
constexpr int WORKERS_THREADS_MAX = 4096;

struct workers;
struct connection;
struct load;

struct workers_options {
	unsigned listeners; /* listening workers; at least 1 */
	unsigned spares;    /* further listeners while callers are concurrent */
	unsigned spin_us;
	struct load *load; /* counts the requests; may be nullptr */
	/* Called by a worker once per run, after the first request has been answered. */
	void (*ready)(void *arg);
	/*
	 * After workers_poll(), the thread of workers_run() calls this periodically until it
	 * returns false.
	 */
	bool (*tick)(void *arg);
	unsigned tick_ms;
	/* Called periodically after workers_stop(). The run goes on while it returns true. May be nullptr. */
	bool (*delays_stop)(void *arg);
	/* Called after that, in a thread of its own, while requests are still served. May notify the kernel. */
	void (*drain)(void *arg);
	/*
	 * Called once at shutdown, by the thread of workers_run(), to cancel the remote waits of
	 * operations. May be nullptr.
	 */
	void (*ending)(void *arg);
	/* Called after that if a notification is stuck in the kernel. Must abort the connection. */
	void (*stuck)(void *arg);
	/* Called after a postponed request has been served again. May be nullptr. */
	void (*repeated)(void *arg, uint64_t unique);
	void *arg;
};

[[nodiscard]] int workers_new(const struct workers_options *options, struct workers **ret);
void workers_free(struct workers *workers); /* accepts nullptr */

/*
 * Serves CONNECTION until it is unmounted, its device fails or workers_stop() is called. Operations in
 * progress complete. Returns 0 or -errno.
 */
[[nodiscard]] int workers_run(struct workers *workers, const struct connection *connection);

/* Async-signal-safe. */
void workers_stop(struct workers *workers);

/* Whether the run is ending, so that a long operation should give up. Takes no lock. */
bool workers_are_stopping(const struct workers *workers);

/* Prepares another workers_run(), which first serves the postponed requests. */
void workers_resume(struct workers *workers);
/* Whether the run is ending and the current request is idempotent or RESUMABLE. May block for a second. */
bool workers_can_postpone(bool resumable);
/* Queues the current request for the next run. It must get no reply now. -ENOMEM. */
[[nodiscard]] int workers_postpone(void);

/* Starts the periodic callback. Never blocks. */
void workers_poll(struct workers *workers);

/*
 * Bracket each notification to the kernel. A notification can wait for a page or directory that an
 * unread request has locked, so workers keep serving until all have returned. False: the pool is
 * stopping; send nothing.
 */
[[nodiscard]] bool workers_notify(struct workers *workers);
void workers_notified(struct workers *workers);

/* The calling worker stops counting as a listener until its operation returns. */
void workers_block(void);
/*
 * Call before the reply. A worker that has not been replaced listens again, so that its caller's
 * next request wakes no other.
 */
void workers_unblock(void);

/*
 * Likewise, for a wait that may last as long as the remote is unreachable. The operation no longer
 * counts as large, unless the large writes that wait hold 256 MiB already.
 */
void workers_wait_long(void);
/* Makes waiting_begin() in the calling thread call workers_wait_long(), and nothing else. */
void workers_observe_waits(void);

/* The raw request that the calling worker serves. nullptr after workers_drop_buffers(). */
const void *workers_request(void);

/*
 * Frees the calling worker's request and scratch buffers if they are large, which lets another
 * large request block.
 */
void workers_drop_buffers(void);

/*
 * Returns a buffer of at least SIZE bytes, valid until the operation ends, or nullptr without memory.
 * After workers_block(), a request for more than 64 KiB blocks while too many workers have such a
 * buffer.
 */
void *workers_scratch(size_t size);

#endif
