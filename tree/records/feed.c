/* Starts, reads and trims the change feed; see feed.h. */
#include "tree/records/feed.h"

#include <errno.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash.h"
#include "tree/core.h"
#include "tree/snapshot/aging.h"

constexpr int64_t MS_NS = 1000000;

constexpr int EXPIRE_STEPS_MAX = 64; /* transactions in one call of tree_feed_expire() */
constexpr int EXPIRE_PAUSE_MAX_MS = 60000;

/* ---- Deleting -------------------------------------------------------------------------------- */

int feed_trim_paced(struct tree *tree, struct feed_trim *trim, uint64_t steps_max)
{
	struct fetches fetches;
	int r;

	do {
		fetches_begin(&fetches);
		do
			r = feed_trim_some(tree->log, trim);
		while (fetches_retry(&fetches, &r));
		pace_long_change(tree);
	} while (r > 0 && --steps_max > 0);
	return r == -ENODATA ? 0 : r;
}

int tree_feed_purge(struct tree *tree)
{
	struct feed_head head;

	const int r = feed_head_get(tree->index, FEED_RECORDS, &head);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	return feed_trim_paced(
		tree, &(struct feed_trim){.feed = FEED_RECORDS, .last = head.newest.number},
		UINT64_MAX);
}

int tree_feed_expire(struct tree *tree)
{
	struct feed *feed = &tree->log->feed;
	const uint64_t keep_ms = atomic_load(&feed->keep_ms), now_ms = tree_now_ms(tree);
	const uint64_t next_ms = now_ms + MIN(keep_ms / 10, EXPIRE_PAUSE_MAX_MS);

	/* After a mount, readers get one pause to catch up. */
	if (keep_ms == 0 || feed->expire_at_ms == 0 || feed->expire_at_ms > next_ms)
		feed->expire_at_ms = keep_ms ? next_ms : 0;
	if (keep_ms == 0 || now_ms < feed->expire_at_ms)
		return 0;
	/* A change from the far future, after a wrong date, must not hold back all that follow it. */
	const int64_t aging_ns = tree_aging_now_ns(tree), wall_ns = tree_wall_ns(tree);
	const int64_t keep_ns = (int64_t)keep_ms * MS_NS;
	struct feed_trim trim = {.feed = FEED_RECORDS,
				 .last = UINT64_MAX,
				 .keep_from_ns = MIN(aging_ns, wall_ns) - keep_ns,
				 .keep_to_ns = MAX(aging_ns, wall_ns) + keep_ns +
					       AGING_CREDIT_MS * MS_NS};
	const int r = feed_trim_paced(tree, &trim, EXPIRE_STEPS_MAX);
	if (r <= 0)
		feed->expire_at_ms = next_ms;
	return MIN(r, 0);
}

/* ---- Starting -------------------------------------------------------------------------------- */

[[nodiscard]] static int start(struct tree *tree)
{
	struct transaction txn;

	const int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	const struct {
		struct uuid tree;
		int64_t time_ns;
	} salt = {tree->log->uuid, index_now_ns(tree->index)};
	const uint64_t number = txn.seq << FEED_INDEX_BITS;
	const struct feed_head head = {.feed = FEED_RECORDS,
				       .expired = number,
				       .newest = {number, hash64_of(&salt, sizeof(salt))}};
	return txn_end(&txn, feed_head_put(&txn, &head));
}

int tree_feed_keep(struct tree *tree, uint64_t keep_ms)
{
	struct feed_head head;

	atomic_store(&tree->log->feed.keep_ms, keep_ms);
	const int r = feed_head_get(tree->index, FEED_RECORDS, &head);
	if (r == -ENODATA)
		return keep_ms ? start(tree) : 0;
	if (r < 0 || keep_ms)
		return r;
	return feed_trim_paced(
		tree,
		&(struct feed_trim){.feed = FEED_RECORDS, .last = UINT64_MAX, .ends_feed = true},
		UINT64_MAX);
}

/* ---- Reading --------------------------------------------------------------------------------- */

/* A tree whose log is corrupt shows an older state, which must not pass for the present. */
int feed_read_head(struct tree *tree, uint64_t feed, struct feed_head *ret)
{
	if (tree_is_damaged(tree) && !tree->options.follows)
		return -EIO;
	const int r = tree_check_names(tree, TREE_NAMES);
	return r < 0 ? r : feed_head_get(tree->index, feed, ret);
}

int tree_feed_cursor(struct tree *tree, struct tree_cursor *ret)
{
	struct feed_head head;

	const int r = feed_read_head(tree, FEED_RECORDS, &head);
	if (r == 0)
		*ret = head.newest;
	return r;
}

struct reading {
	uint64_t feed;
	struct tree_cursor at;
	tree_change_fn *fn;
	void *arg;
	int result;
};

static bool visit_change(void *arg, const struct item *item)
{
	struct reading *reading = arg;
	struct tree_change change;

	reading->result = tree_change_parse(key_rest(item->key), item->value, &change);
	if (reading->result < 0 || tree_change_previous(&change) != reading->at.checksum)
		return false;
	reading->at = change.cursor;
	reading->result = reading->fn(reading->arg, &change);
	return reading->result == 0;
}

[[nodiscard]] static int read_changes(struct tree *tree, struct reading *reading,
				      struct tree_cursor *ret_newest)
{
	struct feed_head head;

	int r = feed_read_head(tree, reading->feed, &head);
	if (r == 0 && reading->at.number < head.newest.number)
		r = index_range(tree->index, feed_key(reading->feed, reading->at.number + 1),
				feed_key(reading->feed, head.newest.number), visit_change, reading);
	if (r < 0 || reading->result < 0)
		return r < 0 ? r : reading->result;
	*ret_newest = head.newest;
	if (reading->result > 0 || (reading->at.number == head.newest.number &&
				    reading->at.checksum == head.newest.checksum))
		return 0;
	r = feed_read_head(tree, reading->feed,
			   &head); /* changes may have expired during the scan */
	return r < 0 ? r : reading->at.number < head.expired ? -ETIME : -EIDRM;
}

int tree_feed_read(struct tree *tree, uint64_t feed, struct tree_cursor from, tree_change_fn *fn,
		   void *arg, struct tree_cursor *ret_newest)
{
	struct reading reading = {.feed = feed, .at = from, .fn = fn, .arg = arg};

	const int r = read_changes(tree, &reading, ret_newest);
	if (!tree->options.follows || (r != -EIDRM && r != -ENODATA))
		return r;
	mutex_lock(&tree->log->follow_lock);
	const bool is_behind = tree->log->seq < reading.at.number >> FEED_INDEX_BITS;
	mutex_unlock(&tree->log->follow_lock);
	/* It may have caught up only after the first attempt. */
	return is_behind ? -EAGAIN : read_changes(tree, &reading, ret_newest);
}

struct scan {
	tree_change_fn *fn;
	void *arg;
	int result;
};

static bool scan_change(void *arg, const struct item *item)
{
	struct scan *scan = arg;
	struct tree_change change;

	scan->result = tree_change_parse(key_rest(item->key), item->value, &change);
	if (scan->result == 0)
		scan->result = scan->fn(scan->arg, &change);
	return scan->result == 0;
}

int tree_feed_scan(struct tree *tree, uint64_t feed, uint64_t after, uint64_t last,
		   tree_change_fn *fn, void *arg)
{
	struct scan scan = {.fn = fn, .arg = arg};

	if (after >= last)
		return 0;
	const int r = index_range(tree->index, feed_key(feed, after + 1), feed_key(feed, last),
				  scan_change, &scan);
	return r < 0 ? r : MIN(scan.result, 0);
}

int tree_feed_commit(struct tree *tree, const struct remote_caller *caller, struct reterr *err)
{
	return tree->log->read_only ? 0 : log_commit(tree->log, false, caller, err);
}

/* ---- Waiting --------------------------------------------------------------------------------- */

uint64_t tree_feed_version(struct tree *tree)
{
	struct feed *feed = &tree->log->feed;

	mutex_lock(&feed->lock);
	const uint64_t version = feed->version;
	mutex_unlock(&feed->lock);
	return version;
}

bool tree_feed_await(struct tree *tree, uint64_t version, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);
	struct feed *feed = &tree->log->feed;

	mutex_lock(&feed->lock);
	while (feed->version == version && cond_timedwait(&feed->changed, &feed->lock, &until) == 0)
		;
	const bool has_changed = feed->version != version;
	mutex_unlock(&feed->lock);
	return has_changed;
}

uint64_t tree_feed_epoch(struct tree *tree)
{
	atomic_store(&tree->log->feed.is_read, true);
	return atomic_load(&tree->log->feed.epoch);
}
