/*
 * What a member of a cluster asks of the writer on behalf of its own programs. fs/ makes the requests, cluster/ carries them, and
 * cmd/ serves them with the writer's engine.
 */
#ifndef PROTOFS_REQUEST_H
#define PROTOFS_REQUEST_H

#include <stdint.h>

#include <protofs/remote.h>

#include "base/slice.h"

enum { REQUEST_DATA_MAX = 1 << 20 };

enum request_kind {
	/* DATA goes to the end of the segment, which is AT. The first bytes make the segment. No bytes: could it take some? */
	REQUEST_APPEND,
	REQUEST_SYNC, /* the segment is made durable up to AT. No segment: all are */
	REQUEST_PUBLISH, /* the atom AT becomes the root, with DATA as its payload, unless there is a newer root than BASE */
	/* The cluster serves these itself. */
	REQUEST_LOCK,
	REQUEST_TRY_LOCK,
	REQUEST_UNLOCK,
	REQUEST_KINDS,
};

#define REQUEST_BASE_ANY UINT64_MAX

struct request {
	enum request_kind kind;
	struct remote_length at;
	uint64_t base_seq; /* 0: there is no root yet */
	struct remote_length
		base; /* its atom, if that is known: another writer may have given its number to another root */
	struct slice data;
};

struct request_server {
	/*
	 * Any thread; takes as long as an fsync. RET_SEQ is set if a root was published. -ESTALE the segment does not end there, or
	 * there is a newer root; otherwise the engine's errors.
	 */
	int (*serve)(struct request_server *server, const struct request *request,
		     const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err);
};

#endif
