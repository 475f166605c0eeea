/* Encoding of forwarded requests and calls, and of repair reads; see docs/internals/replication.md. */
#ifndef PROTOFS_CLUSTER_FORMAT_REQUEST_MESSAGE_H
#define PROTOFS_CLUSTER_FORMAT_REQUEST_MESSAGE_H

#include <protofs/request.h>

#include "cluster/consensus/message.h"
#include "cluster/link.h"

/* Types of frames, above those of control.h. */
enum { FRAME_REQUEST = 96, FRAME_ANSWER, FRAME_FETCH, FRAME_FETCHED };
/* A connection carries one CALL, then PROGRESS at least once, and the RESULT. */
enum { FRAME_CALL = 112, FRAME_PROGRESS, FRAME_RESULT };

constexpr int PEER_READ_MAX = 1 << 20;

/* For REQUEST_UPDATE, NEWEST and PUBLISHED are the position and the result of the reply. */
struct answer {
	struct reterr result; /* code 0 on success */
	uint64_t newest;      /* number of the leader's newest root */
	uint64_t published;   /* number of the root that the request published */
};

[[nodiscard]] int request_send(struct link *link, const struct request *request,
			       struct reterr *err);
[[nodiscard]] int answer_send(struct link *link, const struct answer *answer, struct reterr *err);
/* As in MESSAGE_READ, NUMBER is the size and SEGMENT's length is the offset. */
[[nodiscard]] int fetch_send(struct link *link, const struct message *fetch, struct reterr *err);
[[nodiscard]] int call_send(struct link *link, const struct forwarded_call *call);
[[nodiscard]] int call_send_progress(struct link *link, const struct forwarded_progress *progress);
[[nodiscard]] int call_send_result(struct link *link, const struct forwarded_call *call);

/* 0 or -EBADMSG. The data of a request is borrowed from PAYLOAD. */
[[nodiscard]] int request_read(uint8_t type, struct slice payload, struct request *ret);
[[nodiscard]] int answer_read(uint8_t type, struct slice payload, struct answer *ret);
[[nodiscard]] int fetch_read(struct slice payload, struct message *ret);
/* These set only the fields that their frame has. */
[[nodiscard]] int call_read(struct slice payload, struct forwarded_call *ret);
[[nodiscard]] int call_read_progress(struct slice payload, struct forwarded_progress *ret);
[[nodiscard]] int call_read_result(struct slice payload, struct forwarded_call *ret);

#endif
