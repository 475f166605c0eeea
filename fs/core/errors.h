/* The last errors with their causes: .ctl/errors. Thread-safe; its lock is a leaf. */
#ifndef PROTOFS_FS_CORE_ERRORS_H
#define PROTOFS_FS_CORE_ERRORS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"

struct error_ring;

MUST_CHECK int error_ring_new(struct error_ring **ret);
void error_ring_free(struct error_ring *ring); /* accepts NULL */

enum { FS_ERRORS_MAX = 64 }; /* that .ctl/errors shows */

#define FS_ERRORS_QUIET_NS (60 * UINT64_C(1000000000))

/*
 * Adds EVENT. One that is known is counted and becomes the newest. When there are FS_ERRORS_MAX others, one goes: the
 * oldest of those that say the same of ever other files, bytes or numbers. So what comes again and again neither
 * pushes the others out nor fills the log. True if the log wants to hear of it: it is new, or was not seen for
 * FS_ERRORS_QUIET_NS.
 */
bool error_ring_add(struct error_ring *ring, const struct reterr *event, uint64_t time_ns);

/* How many events were added, those that are forgotten included. */
uint64_t error_ring_total(struct error_ring *ring);

/* One line per event, the newest last: time, errno name, text, how often. -ENOMEM, -EFBIG. */
MUST_CHECK int error_ring_text(struct error_ring *ring, struct buf *out);

#endif
