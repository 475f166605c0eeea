/*
 * What members say to each other, as bytes. Each message has a fixed head, whose fields follow from its type, and some have a tail.
 * message.c has the table; docs/internals/replication.md says what they mean.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_MESSAGE_H
#define PROTOFS_CLUSTER_CONSENSUS_MESSAGE_H

#include <protofs/segment_source.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/hash.h"
#include "base/slice.h"
#include "base/uuid.h"

/* Versions of the protocol that this program speaks, and the first one that has SUCCEED. */
enum { MESSAGE_VERSION_OLDEST = 1, MESSAGE_VERSION = 2, MESSAGE_VERSION_SUCCEED = 2 };

/* The types from 64 on are those of machines that want to join. */
enum message_type {
	MESSAGE_HELLO = 1,
	MESSAGE_VOTE,
	MESSAGE_VOTED,
	MESSAGE_LEAD,
	MESSAGE_HAVE,
	MESSAGE_REFUSED,
	MESSAGE_GET,
	MESSAGE_BYTES,
	MESSAGE_GET_ROOTS,
	MESSAGE_ROOTS,
	MESSAGE_CUT,
	MESSAGE_GONE,
	MESSAGE_MARK,
	MESSAGE_LEVEL,
	MESSAGE_DONE,
	MESSAGE_PING,
	MESSAGE_SUCCEED,
	MESSAGE_TYPES
};

enum message_flags {
	MESSAGE_ASKS = 1,     /* VOTE, VOTED: nobody is elected yet, it only asks */
	MESSAGE_GRANTED = 2,  /* VOTED */
	MESSAGE_MORE = 4,     /* HAVE: another one follows */
	MESSAGE_LATER = 8,    /* HAVE: the store is being opened; ask again soon */
	MESSAGE_REMOVED = 16, /* VOTED: the newer list of who answers does not have the candidate */
	MESSAGE_HEIR = 32,    /* VOTE: the writer has sent SUCCEED to the candidate */
};

struct message {
	uint8_t type;
	uint64_t flags;
	uint64_t term;
	uint64_t list_term, list_number;
	uint64_t number;   /* of a mark, which DONE answers; 0: none */
	uint64_t from, to; /* bytes, roots or versions; FROM is in, TO is not */
	struct uuid uuid;  /* of a segment or a cluster */
	struct source_segment
		segment;   /* of which UUID, node, class, foreign, created_ns and length are sent */
	struct slice tail; /* of what was read, borrowed */
};

enum { MESSAGE_HEAD_MAX = 128 };

/* Writes the head, and returns its size. The tail is the caller's. */
size_t message_write(const struct message *message, uint8_t ret[static MESSAGE_HEAD_MAX]);
/* -EBADMSG. RET borrows from PAYLOAD. */
MUST_CHECK int message_read(uint8_t type, struct slice payload, struct message *ret);

/* ---- Tails ----------------------------------------------------------------------------------- */

/* HAVE: as many roots as its field TO says, then segments. */
struct message_root_sum {
	uint64_t seq;
	struct hash sum; /* of the whole root */
};

enum { MESSAGE_ROOT_SUMS_MAX = 32, MESSAGE_SEGMENTS_MAX = 16384 };

MUST_CHECK int message_add_root_sum(struct buf *tail, const struct message_root_sum *root);
MUST_CHECK int message_take_root_sum(struct slice *tail, struct message_root_sum *ret);
MUST_CHECK int message_add_segment(struct buf *tail, const struct source_segment *segment);
MUST_CHECK int message_take_segment(struct slice *tail, struct source_segment *ret);

/* ROOTS. */
MUST_CHECK int message_add_root(struct buf *tail, const struct source_root *root);
MUST_CHECK int message_take_root(struct slice *tail, struct source_root *ret);
/* What HAVE says of ROOT. -ENOMEM */
MUST_CHECK int message_root_sum(const struct source_root *root, struct message_root_sum *ret);

#endif
