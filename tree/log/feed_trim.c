/* Deletes the oldest changes of a feed; see feed.h. */
#include <sys/param.h>

#include "tree/log/feed.h"
#include "tree/log/log.h"

constexpr int TRIM_MAX = 1024; /* changes in one transaction */

struct trimming {
	const struct feed_trim *trim;
	struct feed_head head;
	size_t count;
	uint64_t numbers[TRIM_MAX];
};

static bool select_change(void *arg, const struct item *item)
{
	struct trimming *trimming = arg;
	const struct feed_trim *trim = trimming->trim;
	const bool fits = trim->size_max == 0 || trimming->head.size <= trim->size_max;
	struct tree_change change;

	if (key_rest(item->key) > trim->last ||
	    (fits && tree_change_parse(0, item->value, &change) == 0 &&
	     change.time_ns >= trim->keep_from_ns && change.time_ns < trim->keep_to_ns))
		return false;
	trimming->head.size -= MIN(trimming->head.size, item->value.size);
	trimming->numbers[trimming->count++] = key_rest(item->key);
	return trimming->count < TRIM_MAX;
}

/* The journal keeps its head, so that no number of a step is used twice. */
[[nodiscard]] static int end_feed(struct transaction *txn, struct feed_head *head)
{
	if (head->feed == FEED_RECORDS)
		return txn_delete(txn, feed_key(head->feed, 0));
	head->expired = head->newest.number = feed_next_number(txn, head);
	head->newest.checksum++;
	head->settled_ns = 0;
	return feed_head_put(txn, head);
}

int feed_trim_some(struct tree_log *log, const struct feed_trim *trim)
{
	struct trimming trimming = {.trim = trim};
	struct feed_head *head = &trimming.head;
	struct transaction txn;

	int r = txn_begin(log, &txn);
	if (r < 0)
		return r;
	r = feed_head_get(log->index, trim->feed, head);
	if (r == 0)
		r = index_each(log->index, feed_key(trim->feed, head->expired + 1), select_change,
			       &trimming);
	for (size_t i = 0; r == 0 && i < trimming.count; i++) {
		head->expired = trimming.numbers[i];
		r = txn_delete(&txn, feed_key(trim->feed, head->expired));
	}
	if (r == 0 && trim->ends_feed && trimming.count < TRIM_MAX)
		r = end_feed(&txn, head);
	else if (r == 0 && trimming.count > 0)
		r = feed_head_put(&txn, head);
	r = txn_end(&txn, r);
	return r < 0 ? r : trimming.count == TRIM_MAX;
}
