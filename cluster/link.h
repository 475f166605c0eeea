/*
 * A bidirectional, framed connection between two members. transport/tls.c implements it; tests use
 * an in-memory link that injects faults.
 *
 * A frame is u32 payload size (little-endian), u8 type, payload.
 *
 * One thread may send while another receives. Any thread may call SHUT.
 */
#ifndef PROTOFS_CLUSTER_LINK_H
#define PROTOFS_CLUSTER_LINK_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "base/buf.h"
#include "base/reterr.h"

constexpr size_t LINK_FRAME_MAX = (size_t)(1 << 20) + 4096; /* of a payload */

/* A peer that makes no progress for this long is disconnected. */
constexpr int LINK_SILENCE_MS = 10000;

struct link;

struct link_ops {
	/*
	 * Returns once the frame is queued. -EPIPE: disconnected; -ETIMEDOUT after LINK_SILENCE_MS.
	 */
	int (*send)(struct link *link, uint8_t type, const struct iovec *iov, int count,
		    struct reterr *err);
	/*
	 * Receives a frame of at most RET->max bytes. -ETIMEDOUT: nothing arrived for TIMEOUT_MS,
	 * and a retry loses no data; -EPIPE: disconnected; -EBADMSG: malformed or too large, and
	 * the link is unusable.
	 */
	int (*receive)(struct link *link, unsigned timeout_ms, uint8_t *ret_type, struct buf *ret,
		       struct reterr *err);
	/* Makes current and future calls of SEND and RECEIVE fail with -EPIPE. */
	void (*shut)(struct link *link);
	void (*free)(struct link *link);
};

/* Implementations put this first in their own struct. */
struct link {
	const struct link_ops *ops;
	uint32_t peer;     /* member id in the peer's certificate; 0: anonymous */
	uint64_t version;  /* protocol version, negotiated by HELLO */
	bool adopts;       /* from HELLO too; see struct handler */
	bool has_machines; /* its handshake has used the machine table; under the cluster's lock */
	/* When a part of a long frame last passed, in either direction; 0: never. */
	_Atomic(uint64_t) progress_ms;
};

#endif
