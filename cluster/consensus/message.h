/*
 * Encoding of consensus messages: a fixed head, whose fields depend on the type, and an optional
 * tail. docs/internals/replication.md gives their meaning.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_MESSAGE_H
#define PROTOFS_CLUSTER_CONSENSUS_MESSAGE_H

#include <protofs/segment_source.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/model/format.h"
#include "base/slice.h"
#include "base/uuid.h"

/* The protocol has the format's number. Both versions have the same messages. */
constexpr int MESSAGE_VERSION = FORMAT_CURRENT;
constexpr int MESSAGE_VERSION_PREVIOUS = 7; /* that of FORMAT_PREVIOUS */

/* Types from 64 up belong to admin/control.h and request_message.h. */
enum message_type : uint8_t {
	MESSAGE_HELLO = 1,
	MESSAGE_VOTE,
	MESSAGE_VOTED,
	MESSAGE_LEAD,
	MESSAGE_INVENTORY,
	MESSAGE_REFUSED,
	MESSAGE_GET,
	MESSAGE_BYTES,
	MESSAGE_GET_ROOTS,
	MESSAGE_ROOTS,
	MESSAGE_TRUNCATE,
	MESSAGE_DELETE,
	MESSAGE_FLUSH,
	MESSAGE_IN_SYNC,
	MESSAGE_ACK,
	MESSAGE_PING,
	MESSAGE_TIMEOUT_NOW,
	MESSAGE_COMMIT,
	MESSAGE_SPACE,
	MESSAGE_DIVERGED,
	MESSAGE_PART = 32,
	MESSAGE_GET_PART,
	MESSAGE_READ,
	MESSAGE_READ_BYTES,
	MESSAGE_MACHINES,
	MESSAGE_LOST,
	MESSAGE_INHERITED,
	MESSAGE_PRUNE,
	MESSAGE_ASK_LEASE,
	MESSAGE_LEASE,
	MESSAGE_TYPES
};

enum message_flags : uint32_t {
	MESSAGE_PRE_VOTE = 1,     /* VOTE, VOTED: a pre-vote, which changes no state */
	MESSAGE_GRANTED = 2,      /* VOTED */
	MESSAGE_MORE = 4,         /* INVENTORY: continued in the next message */
	MESSAGE_LATER = 8,        /* INVENTORY: the store is being opened; retry */
	MESSAGE_REMOVED = 16,     /* VOTED: a newer configuration omits the candidate */
	MESSAGE_TRANSFER = 32,    /* VOTE: the candidate received TIMEOUT_NOW */
	MESSAGE_FULL = 64,        /* INVENTORY: replication has filled the disk */
	MESSAGE_HEARTBEAT = 128,  /* COMMIT: reply with SPACE */
	MESSAGE_TIMED = 256,      /* on the wire only: a time precedes the tail */
	MESSAGE_ADOPTS = 1 << 20, /* INVENTORY: it evicts, and takes PART for uploaded data */
};

struct message {
	uint8_t type;
	uint64_t flags;
	uint64_t term;
	uint64_t config_term, config_number;
	uint64_t number;               /* usually a flush barrier; 0: none */
	uint64_t from, to;             /* half-open range of bytes, roots or versions */
	uint64_t time_ms;              /* see promise.h; 0: none */
	struct uuid uuid;              /* of a segment or a cluster */
	struct source_segment segment; /* only the fields listed in message.c are sent */
	struct slice tail;             /* borrowed from the received payload */
};

/* Whether a message of TYPE adds to the receiver's store. */
static inline bool message_has_data(uint8_t type)
{
	return type == MESSAGE_BYTES || type == MESSAGE_ROOTS || type == MESSAGE_PART ||
	       type == MESSAGE_LOST || type == MESSAGE_INHERITED;
}

constexpr int MESSAGE_HEAD_MAX = 128;

/* Encodes the head and returns its size. The caller sends the tail. */
size_t message_write(const struct message *message, uint8_t ret[static MESSAGE_HEAD_MAX]);
/* -EBADMSG. RET borrows from PAYLOAD. */
[[nodiscard]] int message_read(uint8_t type, struct slice payload, struct message *ret);

/* ---- Tails ----------------------------------------------------------------------------------- */

/* The tail of INVENTORY: message.to root digests, then segments. */
struct message_root_digest {
	uint64_t seq;
	struct hash digest; /* of the whole root */
};

constexpr int MESSAGE_ROOT_DIGESTS_MAX = 32;
constexpr int MESSAGE_SEGMENTS_MAX = 16384;

[[nodiscard]] int message_add_root_digest(struct buf *tail, const struct message_root_digest *root);
[[nodiscard]] int message_take_root_digest(struct slice *tail, struct message_root_digest *ret);
[[nodiscard]] int message_add_segment(struct buf *tail, const struct source_segment *segment);
[[nodiscard]] int message_take_segment(struct slice *tail, struct source_segment *ret);

/* The tail of ROOTS. */
[[nodiscard]] int message_add_root(struct buf *tail, const struct source_root *root);
[[nodiscard]] int message_take_root(struct slice *tail, struct source_root *ret);
/* Computes the digest of ROOT. -ENOMEM. */
[[nodiscard]] int message_root_digest(const struct source_root *root,
				      struct message_root_digest *ret);

#endif
