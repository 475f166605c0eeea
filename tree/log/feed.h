/* The items of the change feed, and its state in memory. tree/records/feed.h has the operations. */
#ifndef PROTOFS_TREE_LOG_FEED_H
#define PROTOFS_TREE_LOG_FEED_H

#include "base/lock.h"
#include "tree/index/index.h"
#include "tree/records/feed.h"

struct transaction;

struct feed {
	atomic_ullong keep_ms;
	atomic_ullong epoch;   /* see tree_feed_epoch() */
	atomic_bool is_read;   /* a reader has asked for EPOCH */
	uint64_t expire_at_ms; /* only tree_feed_expire() uses it */

	struct mutex lock; /* protects VERSION; a leaf */
	pthread_cond_t changed;
	uint64_t version;
};

void feed_init(struct feed *feed);
void feed_done(struct feed *feed);
void feed_wake(struct feed *feed);
/* FRESH is about to replace SHOWN. Advances the epoch, unless FRESH continues its history. */
void feed_before_swap(struct feed *feed, struct tree_index *shown, struct tree_index *fresh);

/* A change's number is that of its transaction, followed by this many bits. */
constexpr int FEED_INDEX_BITS = 3;

struct feed_head {
	uint64_t expired; /* the changes up to this number are deleted */
	struct tree_cursor newest;
};

static inline struct key feed_key(uint64_t number)
{
	return key_of(ITEM_CHANGE, TREE_NAMES, number);
}

/* -ENODATA: the feed is off. */
[[nodiscard]] int feed_head_get(struct tree_index *index, struct feed_head *ret);
[[nodiscard]] int feed_head_put(struct transaction *txn, const struct feed_head *head);
/* RET points into ITEM. RET_PREVIOUS is the checksum of the state before the change. -EBADMSG. */
[[nodiscard]] int feed_parse(const struct item *item, struct tree_change *ret,
			     uint64_t *ret_previous);
/* If the feed is on, adds an item for each name of a record that TXN changes. */
[[nodiscard]] int feed_note(struct transaction *txn);

#endif
