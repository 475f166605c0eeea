/* Inserts the items of a transaction, and translates them for the watcher; see tree/watch.h. */
#include "tree/watch.h"

#include <sys/stat.h>

#include "tree/log/log.h"

static struct tree_touch touch_of_name(const struct item *item)
{
	const bool has_value = !item->tombstone && item->value.size > sizeof(uint64_t);

	return (struct tree_touch){
		.kind = TOUCH_NAME,
		.inode = item->key.object,
		.key = key_rest(item->key),
		.target = has_value ? load_le64(item->value.data) : 0,
		.is_directory = has_value &&
				S_ISDIR((unsigned)item->value.data[sizeof(uint64_t)] << 12)};
}

static struct tree_touch touch_of_locks(uint64_t rest)
{
	const uint64_t node = rest >> SIGNAL_NODE_SHIFT & SIGNAL_NODE_MASK;

	return (struct tree_touch){.kind = rest & SIGNAL_QUESTION ? TOUCH_QUESTION
					   : rest & SIGNAL_ANSWER ? TOUCH_ANSWER
								  : TOUCH_LOCKS,
				   .inode = rest & (((uint64_t)1 << SIGNAL_NODE_SHIFT) - 1),
				   .key = node};
}

bool tree_touch_take(struct slice *touches, struct tree_touch *ret)
{
	struct item item;

	while (touches->size > 0 && item_take(touches, &item) == 0) {
		if (key_type(item.key) == ITEM_LOCKS)
			*ret = touch_of_locks(key_rest(item.key));
		else if (key_type(item.key) == ITEM_NAME)
			*ret = touch_of_name(&item);
		else if (key_type(item.key) <= ITEM_XATTR && item.key.object != 0)
			*ret = (struct tree_touch){.kind = TOUCH_INODE, .inode = item.key.object};
		else
			continue;
		return true;
	}
	return false;
}

static uint32_t sender_of(struct slice items)
{
	struct item item;

	while (items.size > 0 && item_take(&items, &item) == 0)
		if (key_type(item.key) == ITEM_RECEIPT && !item.tombstone)
			return (uint32_t)(key_rest(item.key) >> 8);
	return 0;
}

int log_insert(struct tree_log *log, struct slice items, size_t count, uint64_t seq)
{
	const struct tree_watcher *watcher = log->watcher;
	struct item item;

	if (watcher)
		mutex_lock(watcher->lock);
	const int r = index_insert(log->index, items, count, seq);
	for (struct slice rest = items; rest.size > 0 && item_take(&rest, &item) == 0;)
		log->changes[item.key.object % LOG_CHANGE_SLOTS]++;
	if (watcher) {
		watcher->applied(watcher->arg, seq, sender_of(items), items);
		mutex_unlock(watcher->lock);
	}
	return r;
}

void log_tell_replaced(struct tree_log *log)
{
	const struct tree_watcher *watcher = log->watcher;

	if (!watcher)
		return;
	mutex_lock(watcher->lock);
	watcher->replaced(watcher->arg, log->seq);
	mutex_unlock(watcher->lock);
}
