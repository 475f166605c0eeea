/* Reads single entries and the state of the journal. records/feed.c scans it. */
#include <errno.h>

#include "tree/core.h"
#include "tree/journal/journal.h"

int tree_journal_state(struct tree *tree, struct journal_state *ret)
{
	struct feed_head head;

	const int r = feed_read_head(tree, FEED_JOURNAL, &head);
	if (r < 0)
		return r;
	/* The writer's own programs also read what is not logged yet. */
	*ret = (struct journal_state){
		.newest = head.newest,
		.expired = head.expired,
		.is_copy = tree->options.follows,
		.settled_ns = tree->options.follows ? head.settled_ns
						    : feed_settled_ns(tree_now_ns(tree), 0)};
	return 0;
}

int tree_journal_get(struct tree *tree, uint64_t number, struct buf *value,
		     struct journal_entry *ret)
{
	const struct key key = feed_key(FEED_JOURNAL, number);
	struct tree_change change;
	struct item_copy item;

	if (number == 0 || number > ITEM_REST_MAX)
		return -ENOENT;
	buf_clear(value);
	int r = index_get(tree->index, key, &item);
	if (r == 0)
		r = buf_append(value, item.value.data, item.value.size);
	if (r == 0)
		r = tree_change_parse(number, buf_slice(value), &change);
	return r < 0 ? r : journal_entry_parse(&change, ret);
}
