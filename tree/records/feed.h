/*
 * The change feed: the changes of the records' names, in the order of their transactions.
 *
 * The feed is part of the tree, so it is replicated, backed up, lost in a crash and rolled back
 * together with the names. Its format is in log/feed.c.
 */
#ifndef PROTOFS_TREE_RECORDS_FEED_H
#define PROTOFS_TREE_RECORDS_FEED_H

#include "base/slice.h"
#include "tree/hidden.h"

/* There is a second feed in the same format (journal/journal.h). These name the two. */
constexpr uint64_t FEED_RECORDS = TREE_NAMES;
constexpr uint64_t FEED_JOURNAL = 0;

/* A state of the records. CHECKSUM covers all changes that have led to it, since numbers can recur. */
struct tree_cursor {
	uint64_t number, checksum;
};

constexpr int CHANGE_DELETES = 1 << 0;
constexpr int CHANGE_OF_DIRECTORY = 1 << 1;

struct tree_change {
	struct tree_cursor cursor; /* the state after the change */
	int64_t time_ns;
	unsigned flags;
	struct slice path;
	/* Only for a new version of a record: */
	uint64_t inode;
	struct slice target; /* of that link, without each leading "../" */
	struct slice value;  /* all of the above, as it is stored */
};

/* RET points into VALUE. -EBADMSG. */
[[nodiscard]] int tree_change_parse(uint64_t number, struct slice value, struct tree_change *ret);
/* The checksum of the state before CHANGE. */
uint64_t tree_change_previous(const struct tree_change *change);

/*
 * Starts the feed if it is off, and has it keep changes for KEEP_MS. 0 ends it, and deletes the
 * changes. One caller at a time.
 */
[[nodiscard]] int tree_feed_keep(struct tree *tree, uint64_t keep_ms);
/* Deletes some of the expired changes. One thread calls it often; it mostly returns at once. */
[[nodiscard]] int tree_feed_expire(struct tree *tree);
/* Deletes all changes so far. The newest cursor stays valid. */
[[nodiscard]] int tree_feed_purge(struct tree *tree);

/* The present state, which may not be durable yet. -ENODATA: the feed is off. */
[[nodiscard]] int tree_feed_cursor(struct tree *tree, struct tree_cursor *ret);
/*
 * Calls FN for the changes of FEED after FROM, until it returns 1 or an error. Sets RET_NEWEST to the state
 * at which it would end.
 *
 * -ENODATA  the feed is off
 * -ETIME    changes after FROM have been deleted
 * -EIDRM    FROM is no state of this history
 * -EAGAIN   a follower has not come as far as FROM, and so cannot judge it
 */
typedef int tree_change_fn(void *arg, const struct tree_change *change);
[[nodiscard]] int tree_feed_read(struct tree *tree, uint64_t feed, struct tree_cursor from,
				 tree_change_fn *fn, void *arg, struct tree_cursor *ret_newest);
/* As tree_feed_read(), for all kept changes whose numbers are above AFTER, and at most LAST. */
[[nodiscard]] int tree_feed_scan(struct tree *tree, uint64_t feed, uint64_t after, uint64_t last,
				 tree_change_fn *fn, void *arg);
/* Makes the changes so far as durable as fsync would. Does nothing in a tree that only reads. */
[[nodiscard]] int tree_feed_commit(struct tree *tree, const struct remote_caller *caller,
				   struct reterr *err);

/* Grows whenever the feed may have changed. */
uint64_t tree_feed_version(struct tree *tree);
/* Waits up to WAIT_MS for a version after VERSION. False on timeout. */
bool tree_feed_await(struct tree *tree, uint64_t version, uint64_t wait_ms);
/* Changes if TREE takes back a change that it has shown, and differs from tree to tree. */
uint64_t tree_feed_epoch(struct tree *tree);

#endif
