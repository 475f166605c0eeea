/*
 * A request that a follower forwards to the leader on behalf of a local client. fs/ creates it,
 * cluster/ transports it, and the leader's engine serves it.
 */
#ifndef PROTOFS_REQUEST_H
#define PROTOFS_REQUEST_H

#include <stdint.h>

#include <protofs/remote.h>

#include "base/reterr.h"
#include "base/slice.h"

constexpr int REQUEST_DATA_MAX = 1 << 20;
constexpr int REQUEST_UPDATE_MAX = REQUEST_DATA_MAX + 1024;

enum request_kind : uint64_t {
	/* Appends DATA at AT, creating the segment if needed. Empty DATA only tests writability. */
	REQUEST_APPEND,
	REQUEST_SYNC,    /* commits up to AT; with a zero UUID, all segments */
	REQUEST_PUBLISH, /* publishes AT with payload DATA, if BASE is the newest root */
	/* The cluster serves these itself. */
	REQUEST_LOCK,
	REQUEST_TRY_LOCK,
	REQUEST_UNLOCK,
	REQUEST_HOLDS, /* DATA lists open orphans as u64, for the round BASE_SEQ (cluster/sharing.h) */
	REQUEST_UPDATE, /* DATA is an encoded update, for the leader of the term BASE_SEQ */
	REQUEST_KINDS,
};

/* As the offset of a REQUEST_SYNC with a zero UUID. */
constexpr int REQUEST_SYNC_POINT = 1; /* also commits a point, whatever the durability level */
constexpr int REQUEST_SYNC_ROOT =
	2; /* commits nothing, and returns when the follower has the newest root */

constexpr uint64_t REQUEST_BASE_ANY = UINT64_MAX;

struct request {
	enum request_kind kind;
	struct remote_length at;
	uint64_t base_seq;         /* 0: there is no root yet */
	struct remote_length base; /* the base root's pointer, if known: failover may reuse a seq */
	struct slice data;
};

struct request_server {
	/*
	 * Thread-safe; blocks like fsync. RET_SEQ is set if a root was published. -ESTALE the
	 * segment does not end at AT, or the root has moved; otherwise the engine's errors.
	 */
	int (*serve)(struct request_server *server, const struct request *request,
		     const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err);
};

/* ---- Updates: with writers=any, the changes of files (tree/update/update.h) ------------------ */

struct update_request {
	uint32_t node; /* the sender */
	bool is_own;   /* that is the leader itself */
	struct slice bytes;
};

struct update_reply {
	struct reterr error; /* its text may be empty */
	uint64_t result;
	uint64_t position; /* the committed transaction on which the reply rests, or 0 */
};

/* Thread-safe; blocks like fsync. Returns the update's error, or -ERR_NOT_LEADER to have it resent. */
typedef int update_serve_fn(void *arg, const struct update_request *request,
			    const struct remote_caller *caller, struct update_reply *ret);

/* ---- Calls: the operations that only the leader's mount can run (fs/call/call.h) ------------- */

constexpr int FORWARDED_PARAMS = 128;

struct forwarded_progress {
	uint64_t phase, done, total;
};

struct forwarded_call {
	char name[32];
	char input[2048];
	uint64_t params[FORWARDED_PARAMS]; /* also receives the results */

	/* Results. */
	struct reterr error; /* its text may be empty */
	bool ran;            /* an error is the operation's, and no refusal of the mount */
	uint64_t position;   /* the committed transaction that has its changes, or 0 */

	/* Not sent. On the leader, it returns false once the follower has stopped waiting. */
	bool (*report)(void *arg, const struct forwarded_progress *progress);
	void *arg;
};

/* What followers show of their leader's upload. */
struct leader_upload {
	bool is_known; /* false without a bucket, and for a leader of the previous release */
	uint8_t state; /* enum cloud_state */
	uint64_t bytes_behind, ms_behind, retry_ms;
	struct reterr error; /* code 0: none */
};

/* The leader's mount. Both functions are thread-safe. */
struct call_server {
	/* Blocks, and meanwhile calls CALL's report at least once a second. Returns the call's error. */
	int (*serve)(void *arg, struct forwarded_call *call);
	void (*upload)(void *arg, struct leader_upload *ret);
	void *arg;
};

#endif
