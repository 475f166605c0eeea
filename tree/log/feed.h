/* The items of the two feeds, and their state in memory. tree/records/feed.h has the operations. */
#ifndef PROTOFS_TREE_LOG_FEED_H
#define PROTOFS_TREE_LOG_FEED_H

#include "base/lock.h"
#include "base/model/author.h"
#include "tree/index/index.h"
#include "tree/records/feed.h"

struct transaction;
struct tree_log;

struct feed {
	atomic_ullong keep_ms;
	atomic_ullong epoch;           /* see tree_feed_epoch() */
	atomic_bool is_read;           /* a reader has asked for EPOCH */
	uint64_t expire_at_ms;         /* only tree_feed_expire() uses it */
	uint64_t journal_expire_at_ms; /* likewise tree_journal_expire() */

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
	uint64_t feed;    /* FEED_RECORDS or FEED_JOURNAL */
	uint64_t expired; /* the changes up to this number are deleted */
	struct tree_cursor newest;
	/* Stored only for the journal: */
	uint64_t step;      /* the newest one */
	uint64_t size;      /* of all changes */
	int64_t settled_ns; /* as in struct journal_state */
};

static inline struct key feed_key(uint64_t feed, uint64_t number)
{
	return key_of(ITEM_CHANGE, feed, number);
}

/* An entry stands for the changes of a second, of which the oldest unlogged one is DIRTY_MS old. */
static inline int64_t feed_settled_ns(int64_t now_ns, uint64_t dirty_ms)
{
	return now_ns - ((int64_t)dirty_ms + AUTHOR_STEP_MS) * 1000000 - 2 * CLOCK_TICK_MAX_NS;
}

/* -ENODATA: the feed of the records is off. A journal that has not begun is empty. */
[[nodiscard]] int feed_head_get(struct tree_index *index, uint64_t feed, struct feed_head *ret);
[[nodiscard]] int feed_head_in(struct transaction *txn, uint64_t feed, struct feed_head *ret);
[[nodiscard]] int feed_head_put(struct transaction *txn, const struct feed_head *head);
/* The target of a link to an atom, without each leading "../". */
struct slice feed_link_target(struct slice target);

uint64_t feed_next_number(const struct transaction *txn, const struct feed_head *head);
/* Adds CHANGE with the present time, and advances HEAD, which the caller then puts. -EFBIG. */
[[nodiscard]] int feed_append(struct transaction *txn, struct feed_head *head,
			      const struct tree_change *change);
/* If the feed of the records is on, adds an item for each of their names that TXN changes. */
[[nodiscard]] int feed_note(struct transaction *txn);

/* Selects the oldest changes up to the number LAST, until one has a time in the range that is kept. */
struct feed_trim {
	uint64_t feed, last;
	int64_t keep_from_ns, keep_to_ns;
	uint64_t size_max; /* if not 0, no time keeps a change while all take more than this */
	bool ends_feed; /* with the last change, the records' head goes, and the journal's chain breaks */
};

/* Deletes some of them in one transaction. Returns 1 if more may follow. */
[[nodiscard]] int feed_trim_some(struct tree_log *log, const struct feed_trim *trim);

#endif
