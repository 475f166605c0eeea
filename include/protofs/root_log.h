/*
 * DEPRECATED: protofs neither implements nor uses this interface. It remains installed so that
 * existing sources compile, and has no attribute that would break -Werror. Use engine_root_publish.
 *
 * A shared register for the newest root, with compare-and-swap, a watch and a lock. Methods are
 * thread-safe and copy their results. Call STOP, and let all calls return, before FREE.
 *
 * Errors of every method, with details in ERR (may be nullptr):
 *   -EAGAIN    the backend is unreachable; nothing changed
 *   -EIO       the backend failed; the outcome of a publication is unknown
 *   -EBADMSG   the stored root is corrupt
 *   -ECANCELED STOP was called
 */
#ifndef PROTOFS_ROOT_LOG_H
#define PROTOFS_ROOT_LOG_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/uuid.h"

enum { SHARED_ROOT_ACKED_MAX = 16, SHARED_ROOT_NONCE_SIZE = 16 };

/* A length of a segment that a majority had acknowledged when the root was published. */
struct shared_root_acked {
	struct uuid segment;
	uint64_t length;
};

struct shared_root {
	uint64_t seq; /* 1 is the first; dense */
	struct uuid segment;
	uint64_t offset;
	uint64_t time_ns;
	uint32_t node; /* that published it */
	/* Lets a publisher recognize its own publication after a lost reply. */
	uint8_t nonce[SHARED_ROOT_NONCE_SIZE];
	unsigned acked_count;
	struct shared_root_acked acked[SHARED_ROOT_ACKED_MAX];
};

struct shared_root_log;

struct shared_root_log_ops {
	const char *name; /* "memory", "file", ...: shown by status */

	/*
	 * The newest root, not older than any that was published before the call. -ENOENT there is
	 * none yet.
	 */
	int (*read)(struct shared_root_log *log, struct shared_root *ret, struct reterr *err);

	/*
	 * Durably publishes NEXT, whose seq is EXPECTED + 1, if the newest seq is still EXPECTED
	 * (0: none). EPOCH is the caller's lock, or 0.
	 * -ESTALE  the root moved to RET (may be nullptr); with NEXT's nonce, an earlier attempt won
	 * -ENOLCK  EPOCH is not the current lock
	 * -EPERM   EPOCH is 0 while the lock is held
	 * -EINVAL  a wrong seq, or more than SHARED_ROOT_ACKED_MAX lengths
	 */
	int (*publish)(struct shared_root_log *log, uint64_t expected,
		       const struct shared_root *next, uint64_t epoch, struct shared_root *ret,
		       struct reterr *err);

	/*
	 * Waits until the newest root's seq is greater than SEEN, for TIMEOUT_MS at most. 0 with
	 * the newest one in RET (those between may be skipped); -ETIMEDOUT.
	 */
	int (*watch)(struct shared_root_log *log, uint64_t seen, uint64_t timeout_ms,
		     struct shared_root *ret, struct reterr *err);

	/*
	 * Takes the lock within TIMEOUT_MS, or returns -ETIMEDOUT. RET_EPOCH grows with each grant.
	 * The owner's READ returns the newest root.
	 */
	int (*lock)(struct shared_root_log *log, uint64_t timeout_ms, uint64_t *ret_epoch,
		    struct reterr *err);

	/* Gives the lock of EPOCH back. 0; -ENOLCK it was not held (any more). */
	int (*unlock)(struct shared_root_log *log, uint64_t epoch, struct reterr *err);

	/* Every wait, running or to come, ends with -ECANCELED. */
	void (*stop)(struct shared_root_log *log);

	void (*free)(struct shared_root_log *log);
};

/* Implementations put this first in their own struct. */
struct shared_root_log {
	const struct shared_root_log_ops *ops;
};

/* Short forms, so that call sites read well. */
MUST_CHECK static inline int shared_root_log_read(struct shared_root_log *log,
						  struct shared_root *ret, struct reterr *err)
{
	return log->ops->read(log, ret, err);
}

MUST_CHECK static inline int shared_root_log_publish(struct shared_root_log *log, uint64_t expected,
						     const struct shared_root *next, uint64_t epoch,
						     struct shared_root *ret, struct reterr *err)
{
	return log->ops->publish(log, expected, next, epoch, ret, err);
}

MUST_CHECK static inline int shared_root_log_watch(struct shared_root_log *log, uint64_t seen,
						   uint64_t timeout_ms, struct shared_root *ret,
						   struct reterr *err)
{
	return log->ops->watch(log, seen, timeout_ms, ret, err);
}

MUST_CHECK static inline int shared_root_log_lock(struct shared_root_log *log, uint64_t timeout_ms,
						  uint64_t *ret_epoch, struct reterr *err)
{
	return log->ops->lock(log, timeout_ms, ret_epoch, err);
}

MUST_CHECK static inline int shared_root_log_unlock(struct shared_root_log *log, uint64_t epoch,
						    struct reterr *err)
{
	return log->ops->unlock(log, epoch, err);
}

static inline void shared_root_log_stop(struct shared_root_log *log)
{
	log->ops->stop(log);
}

/* Accepts nullptr. */
static inline void shared_root_log_free(struct shared_root_log *log)
{
	if (log)
		log->ops->free(log);
}

#endif
