/* The last errors with their causes: .ctl/errors. Thread-safe; its lock is a leaf. */
#ifndef PROTOFS_FS_CORE_ERRORS_H
#define PROTOFS_FS_CORE_ERRORS_H

#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/reterr.h"

struct error_ring;

[[nodiscard]] int error_ring_new(struct error_ring **ret);
void error_ring_free(struct error_ring *ring); /* accepts nullptr */

constexpr int FS_ERRORS_MAX = 64; /* that .ctl/errors shows */

constexpr uint64_t FS_ERRORS_QUIET_NS = 60 * UINT64_C(1000000000);

/*
 * Adds EVENT. A repeated event is counted, and becomes the newest. A full list evicts the oldest
 * event of its most frequent kind, so a recurring error does not displace the others. Returns true
 * if EVENT should be logged: it is new, or has not occurred for FS_ERRORS_QUIET_NS.
 */
bool error_ring_add(struct error_ring *ring, const struct reterr *event, uint64_t time_ns);

/*
 * Keeps EVENT as the last error of the calling THREAD. Only the latest 64 threads have one. Outside the
 * daemon's PID namespace, only UID tells callers apart.
 */
void error_ring_note_caller(struct error_ring *ring, pid_t thread, uid_t uid,
			    const struct reterr *event);
/* Moves that error to OUT, as .ctl/last-error shows it: the errno, a space and the text. */
[[nodiscard]] int error_ring_take_caller(struct error_ring *ring, pid_t thread, uid_t uid,
					 struct buf *out);

/* The number of events added, evicted ones included. */
uint64_t error_ring_total(struct error_ring *ring);

/* One line per event, the newest last: time, errno name, text, how often. -ENOMEM, -EFBIG. */
[[nodiscard]] int error_ring_text(struct error_ring *ring, struct buf *out);

#endif
