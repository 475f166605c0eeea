/*
 * A connection between two members, over which frames go both ways. tls.c has the one that crosses a network; tests have one
 * in memory, which loses, delays and cuts.
 *
 * A frame is u32 size of the payload, u8 type, payload. All numbers are little-endian.
 *
 * Threads: one thread sends and one receives at a time. SHUT can be called from any thread, and ends both.
 */
#ifndef PROTOFS_CLUSTER_LINK_H
#define PROTOFS_CLUSTER_LINK_H

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"

#define LINK_FRAME_MAX ((size_t)(1 << 20) + 4096) /* of a payload */

/* How long the other end may take nothing of what is sent to it. */
enum { LINK_SILENCE_MS = 10000 };

struct link;

struct link_ops {
	/* Returns when the frame is on its way. -EPIPE the other end is gone; -ETIMEDOUT it takes nothing for LINK_SILENCE_MS. */
	int (*send)(struct link *link, uint8_t type, const struct iovec *iov, int count,
		    struct reterr *err);
	/*
	 * Waits for the next frame until it is whole, or nothing has come for TIMEOUT_MS. RET gets its payload, of RET->max bytes at
	 * most. -ETIMEDOUT: one can try again, and loses nothing; -EPIPE the other end is gone; -EBADMSG what came is no frame, or
	 * too large: the link is of no use any more.
	 */
	int (*receive)(struct link *link, unsigned timeout_ms, uint8_t *ret_type, struct buf *ret,
		       struct reterr *err);
	/* Ends SEND and RECEIVE, running or to come, with -EPIPE. */
	void (*shut)(struct link *link);
	void (*free)(struct link *link);
};

/* Implementations put this first in their own struct. */
struct link {
	const struct link_ops *ops;
	uint32_t peer; /* the number of the member at the other end, as its certificate says; 0: it has none */
	uint64_t version; /* of the protocol: the newest that both ends speak, once they have greeted */
};

#endif
