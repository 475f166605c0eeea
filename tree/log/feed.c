/*
 * Writes the change feed. Its items have the type CHANGE, and belong to TREE_NAMES.
 *
 *   the head, number 0                      a change, number (transaction << 3) + index
 *    0  u64  expired up to this number       0  u64  checksum of the state before it
 *    8  u64  number of the newest state      8  s64  time in ns
 *   16  u64  its checksum                   16  u64  inode of the new link, or 0
 *                                           24  u8   flags
 *                                           25  u16  size of the path
 *                                           27       the path, and then the link's target
 *
 * 1. The feed is on if and only if the head exists, so no writer can forget it.
 * 2. A transaction that changes a name also adds the change, and updates the head.
 * 3. The checksum of a state is that of its change's value; the first one is arbitrary. The changes
 *    thus form a chain, in which a reader notices a gap or a different history.
 * 4. Snapshots keep their head, but no deleted change (lsm/iterator.c).
 */
#include "tree/log/feed.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash.h"
#include "tree/log/log.h"

constexpr int HEAD_SIZE = 24;
constexpr int CHANGE_HEADER_SIZE = 27;
constexpr int ENTRY_HEADER_SIZE = 9;
constexpr int SLOTS_MAX = 4; /* a rename frees two slots, and fills two */

static_assert(2 * SLOTS_MAX <= 1 << FEED_INDEX_BITS, "each slot can lose a name, and gain one");

void feed_init(struct feed *feed)
{
	mutex_init(&feed->lock, "tree.feed");
	cond_init_monotonic(&feed->changed);
	atomic_init(&feed->epoch, clock_wall_ns());
}

void feed_done(struct feed *feed)
{
	pthread_cond_destroy(&feed->changed);
	mutex_done(&feed->lock);
}

void feed_wake(struct feed *feed)
{
	mutex_lock(&feed->lock);
	feed->version++;
	pthread_cond_broadcast(&feed->changed);
	mutex_unlock(&feed->lock);
}

/* ---- Encoding -------------------------------------------------------------------------------- */

int feed_head_get(struct tree_index *index, struct feed_head *ret)
{
	struct item_copy item;

	const int r = index_get(index, feed_key(0), &item);
	if (r < 0)
		return r == -ENOENT ? -ENODATA : r;
	if (item.value.size != HEAD_SIZE)
		return -EBADMSG;
	*ret = (struct feed_head){
		.expired = load_le64(item.bytes),
		.newest = {load_le64(item.bytes + 8), load_le64(item.bytes + 16)}};
	return ret->expired > ret->newest.number || ret->newest.number >= ITEM_REST_MAX ? -EBADMSG
											: 0;
}

int feed_head_put(struct transaction *txn, const struct feed_head *head)
{
	uint8_t value[HEAD_SIZE];

	store_le64(value, head->expired);
	store_le64(value + 8, head->newest.number);
	store_le64(value + 16, head->newest.checksum);
	return txn_put(txn, feed_key(0), value, sizeof(value));
}

int feed_parse(const struct item *item, struct tree_change *ret, uint64_t *ret_previous)
{
	struct slice rest = item->value, header, path;

	if (slice_take(&rest, CHANGE_HEADER_SIZE, &header) < 0 ||
	    slice_take(&rest, load_le16(header.data + 25), &path) < 0)
		return -EBADMSG;
	*ret_previous = load_le64(header.data);
	*ret = (struct tree_change){
		.cursor = {key_rest(item->key), hash64_of(item->value.data, item->value.size)},
		.time_ns = (int64_t)load_le64(header.data + 8),
		.inode = load_le64(header.data + 16),
		.flags = header.data[24],
		.path = path,
		.target = rest,
	};
	return 0;
}

/* ---- Noticing an undone history -------------------------------------------------------------- */

static bool take_previous(void *arg, const struct item *item)
{
	struct tree_change change;

	(void)feed_parse(item, &change, arg); /* a failure leaves a checksum that differs */
	return false;
}

/* Whether STATE is the newest one of INDEX, or the one before a change that INDEX has. */
static bool continues(struct tree_index *index, struct tree_cursor state)
{
	struct feed_head head;

	if (feed_head_get(index, &head) < 0)
		return false;
	uint64_t checksum = head.newest.checksum;
	return index_each(index, feed_key(state.number + 1), take_previous, &checksum) == 0 &&
	       checksum == state.checksum;
}

void feed_before_swap(struct feed *feed, struct tree_index *shown, struct tree_index *fresh)
{
	struct feed_head head;

	/* On a replica, these lookups can be downloads. */
	if (atomic_load(&feed->is_read) &&
	    (feed_head_get(shown, &head) < 0 || !continues(fresh, head.newest)))
		atomic_fetch_add(&feed->epoch, 1);
}

/* ---- Noting a transaction -------------------------------------------------------------------- */

/* An entry of a directory of records. */
struct entry {
	uint64_t directory, inode;
	bool is_directory;
	size_t size;
	uint8_t name[TREE_NAME_MAX];
};

struct entries {
	size_t count;
	struct entry of[SLOTS_MAX];
};

/* R and ITEM are the results of a lookup of KEY. Only links and directories are added. */
[[nodiscard]] static int add_entry(struct entries *entries, struct key key, int r,
				   const struct item_copy *item)
{
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	const uint32_t mode = (uint32_t)item->bytes[8] << 12;
	if (!S_ISLNK(mode) && !S_ISDIR(mode))
		return 0;
	struct entry *entry = &entries->of[entries->count++];
	*entry = (struct entry){.directory = key.object,
				.inode = load_le64(item->bytes),
				.is_directory = S_ISDIR(mode),
				.size = item->value.size - ENTRY_HEADER_SIZE};
	memcpy(entry->name, item->bytes + ENTRY_HEADER_SIZE, entry->size);
	return 0;
}

static bool has_name(const struct entries *entries, const struct entry *wanted)
{
	for (const struct entry *entry = entries->of; entry < entries->of + entries->count; entry++)
		if (entry->directory == wanted->directory && entry->size == wanted->size &&
		    memcmp(entry->name, wanted->name, entry->size) == 0)
			return true;
	return false;
}

/* Returns how many slots of directories of records TXN writes. */
[[nodiscard]] static int find_slots(const struct transaction *txn, struct key ret[static SLOTS_MAX])
{
	struct slice rest = buf_slice(&txn->items);
	struct item item;
	int count = 0;

	while (rest.size > 0 && item_take(&rest, &item) == 0) {
		bool is_new = key_type(item.key) == ITEM_NAME && tree_holds_names(item.key.object);
		for (int i = 0; is_new && i < count; i++)
			is_new = key_compare(ret[i], item.key) != 0;
		if (is_new && count == SLOTS_MAX)
			return -EFBIG;
		if (is_new)
			ret[count++] = item.key;
	}
	return count;
}

/* Appends the target of a link, or the path of a directory of records. */
[[nodiscard]] static int append_target(struct transaction *txn, uint64_t inode, bool is_link,
				       struct buf *out)
{
	struct item_copy item;
	size_t at = 0;

	const int r = txn_get(txn, key_of(ITEM_TARGET, inode, 0), &item);
	if (r < 0)
		return r == -ENOENT ? -EBADMSG : r;
	while (is_link && item.value.size - at >= 3 && memcmp(item.bytes + at, "../", 3) == 0)
		at += 3;
	return buf_append(out, item.bytes + at, item.value.size - at);
}

[[nodiscard]] static int add_change(struct transaction *txn, const struct entry *entry,
				    unsigned flags, struct tree_cursor *newest)
{
	CLEANUP(buf_done) struct buf value = {.max = ITEM_VALUE_MAX};
	const uint64_t first = txn->seq << FEED_INDEX_BITS;
	uint8_t header[CHANGE_HEADER_SIZE] = {};

	flags |= entry->is_directory ? CHANGE_OF_DIRECTORY : 0U;
	store_le64(header, newest->checksum);
	store_le64(header + 8, (uint64_t)index_now_ns(txn->log->index));
	store_le64(header + 16, flags ? 0 : entry->inode);
	header[24] = (uint8_t)flags;
	int r = buf_append(&value, header, sizeof(header));
	if (r == 0 && tree_is_nested(entry->directory))
		r = append_target(txn, entry->directory, false, &value);
	if (r == 0)
		r = buf_append(&value, entry->name, entry->size);
	if (r == 0)
		store_le16(value.data + 25, (uint16_t)(value.size - sizeof(header)));
	if (r == 0 && !flags)
		r = append_target(txn, entry->inode, true, &value);
	if (r < 0)
		return r;
	*newest = (struct tree_cursor){newest->number < first ? first : newest->number + 1,
				       hash64_of(value.data, value.size)};
	return txn_put(txn, feed_key(newest->number), value.data, value.size);
}

int feed_note(struct transaction *txn)
{
	struct entries before, after;
	struct key slots[SLOTS_MAX];
	struct item_copy item;
	struct feed_head head;

	const int count = find_slots(txn, slots);
	if (count <= 0)
		return count;
	int r = feed_head_get(txn->log->index, &head);
	if (r < 0)
		return r == -ENODATA ? 0 : r;

	/* A replaced name can move to another slot, so names are compared, and not slots. */
	before.count = after.count = 0;
	for (int i = 0; r == 0 && i < count; i++) {
		r = add_entry(&before, slots[i], index_get(txn->log->index, slots[i], &item),
			      &item);
		if (r == 0)
			r = add_entry(&after, slots[i], txn_get(txn, slots[i], &item), &item);
	}
	for (size_t i = 0; r == 0 && i < before.count; i++)
		if (!has_name(&after, &before.of[i]))
			r = add_change(txn, &before.of[i], CHANGE_DELETES, &head.newest);
	for (size_t i = 0; r == 0 && i < after.count; i++)
		r = add_change(txn, &after.of[i], 0, &head.newest);
	return r < 0 ? r : feed_head_put(txn, &head);
}
