/* What members ask of each other over a link of its own, and the answers. docs/internals/replication.md has their bytes. */
#ifndef PROTOFS_CLUSTER_REQUEST_MESSAGE_H
#define PROTOFS_CLUSTER_REQUEST_MESSAGE_H

#include <protofs/request.h>

#include "cluster/link.h"

/* Types of frames, above those of control.h. */
enum { FRAME_REQUEST = 96, FRAME_ANSWER, FRAME_FETCH, FRAME_FETCHED };

enum { FETCH_SIZE_MAX = 1 << 20 };

/* Bytes that a member asks another one for. FRAME_FETCHED has them as its payload, or fewer if they are not whole there. */
struct fetch {
	struct uuid segment;
	uint64_t offset;
	size_t size; /* 1 to FETCH_SIZE_MAX */
};

struct answer {
	struct reterr result; /* code 0: it is done */
	uint64_t newest;      /* the number of the writer's newest root */
	uint64_t published;   /* that of the root that was asked for */
};

MUST_CHECK int request_send(struct link *link, const struct request *request, struct reterr *err);
MUST_CHECK int answer_send(struct link *link, const struct answer *answer, struct reterr *err);
MUST_CHECK int fetch_send(struct link *link, const struct fetch *fetch, struct reterr *err);

/* 0 or -EBADMSG. The data of a request is borrowed from PAYLOAD. */
MUST_CHECK int request_read(uint8_t type, struct slice payload, struct request *ret);
MUST_CHECK int answer_read(uint8_t type, struct slice payload, struct answer *ret);
MUST_CHECK int fetch_read(struct slice payload, struct fetch *ret);

#endif
