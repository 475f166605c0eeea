/*
 * Writes the two feeds, whose items have the type CHANGE. That of the records belongs to TREE_NAMES. The
 * journal belongs to object 0, and gives the flags and the target its own meaning (journal/entry.h).
 *
 *   the head, number 0                      a change, number (transaction << 3) + index
 *    0  u64  expired up to this number       0  u64  checksum of the state before it
 *    8  u64  number of the newest state      8  s64  time in ns
 *   16  u64  its checksum                   16  u64  inode of the new link, or 0
 *   and in the journal:                     24  u8   flags
 *   24  u64  its newest step                25  u16  size of the path
 *   32  u64  bytes; 40  s64  settled time   27       the path, and then the link's target
 *
 * 1. The feed of the records is on if and only if the head exists, so no writer can forget it.
 * 2. A transaction that changes a name also adds the change, and updates the head.
 * 3. The checksum of a state is that of its change's value; the first one is arbitrary. The changes
 *    thus form a chain, in which a reader notices a gap or a different history.
 * 4. Snapshots keep their head, but no deleted change (lsm/iterator.c).
 */
#include "tree/log/feed.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/hash.h"
#include "tree/log/log.h"

constexpr int HEAD_SIZE = 24;
constexpr int JOURNAL_HEAD_SIZE = 48;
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

static size_t head_size(uint64_t feed)
{
	return feed == FEED_JOURNAL ? JOURNAL_HEAD_SIZE : HEAD_SIZE;
}

/* R and ITEM are the results of a lookup. */
[[nodiscard]] static int parse_head(uint64_t feed, int r, const struct item_copy *item,
				    struct feed_head *ret)
{
	*ret = (struct feed_head){.feed = feed, .expired = 1, .newest.number = 1};
	if (r < 0)
		return r != -ENOENT ? r : feed == FEED_JOURNAL ? 0 : -ENODATA;
	if (item->value.size != head_size(feed))
		return -EBADMSG;
	ret->expired = load_le64(item->bytes);
	ret->newest = (struct tree_cursor){load_le64(item->bytes + 8), load_le64(item->bytes + 16)};
	if (feed == FEED_JOURNAL) {
		ret->step = load_le64(item->bytes + 24);
		ret->size = load_le64(item->bytes + 32);
		ret->settled_ns = (int64_t)load_le64(item->bytes + 40);
	}
	return ret->expired > ret->newest.number || ret->newest.number >= ITEM_REST_MAX ? -EBADMSG
											: 0;
}

int feed_head_get(struct tree_index *index, uint64_t feed, struct feed_head *ret)
{
	struct item_copy item;

	return parse_head(feed, index_get(index, feed_key(feed, 0), &item), &item, ret);
}

int feed_head_in(struct transaction *txn, uint64_t feed, struct feed_head *ret)
{
	struct item_copy item;

	return parse_head(feed, txn_get(txn, feed_key(feed, 0), &item), &item, ret);
}

int feed_head_put(struct transaction *txn, const struct feed_head *head)
{
	const uint64_t numbers[] = {head->expired, head->newest.number, head->newest.checksum,
				    head->step,    head->size,          (uint64_t)head->settled_ns};
	uint8_t value[JOURNAL_HEAD_SIZE];

	for (size_t i = 0; i < ARRAY_SIZE(numbers); i++)
		store_le64(value + i * sizeof(*numbers), numbers[i]);
	return txn_put(txn, feed_key(head->feed, 0), value, head_size(head->feed));
}

int tree_change_parse(uint64_t number, struct slice value, struct tree_change *ret)
{
	struct slice rest = value, header, path;

	if (slice_take(&rest, CHANGE_HEADER_SIZE, &header) < 0 ||
	    slice_take(&rest, load_le16(header.data + 25), &path) < 0)
		return -EBADMSG;
	*ret = (struct tree_change){
		.cursor = {number, hash64_of(value.data, value.size)},
		.time_ns = (int64_t)load_le64(header.data + 8),
		.inode = load_le64(header.data + 16),
		.flags = header.data[24],
		.path = path,
		.target = rest,
		.value = value,
	};
	return 0;
}

uint64_t tree_change_previous(const struct tree_change *change)
{
	return load_le64(change->value.data);
}

struct slice feed_link_target(struct slice target)
{
	while (target.size >= 3 && memcmp(target.data, "../", 3) == 0)
		target = (struct slice){target.data + 3, target.size - 3};
	return target;
}

uint64_t feed_next_number(const struct transaction *txn, const struct feed_head *head)
{
	return MAX(txn->seq << FEED_INDEX_BITS, head->newest.number + 1);
}

int feed_append(struct transaction *txn, struct feed_head *head, const struct tree_change *change)
{
	const size_t size = CHANGE_HEADER_SIZE + change->path.size + change->target.size;
	uint8_t value[ITEM_VALUE_MAX];

	if (size > sizeof(value))
		return -EFBIG;
	store_le64(value, head->newest.checksum);
	/* The coarse clock could date a change before a time that `revert --at` gets. */
	const int64_t exact_ns = head->feed == FEED_JOURNAL ? (int64_t)clock_wall_ns() : 0;
	const int64_t now_ns = index_now_ns(txn->log->index);
	store_le64(value + 8, (uint64_t)(exact_ns > now_ns ? exact_ns : now_ns));
	store_le64(value + 16, change->inode);
	value[24] = (uint8_t)change->flags;
	store_le16(value + 25, (uint16_t)change->path.size);
	if (change->path.size > 0)
		memcpy(value + CHANGE_HEADER_SIZE, change->path.data, change->path.size);
	if (change->target.size > 0)
		memcpy(value + size - change->target.size, change->target.data,
		       change->target.size);
	head->newest = (struct tree_cursor){feed_next_number(txn, head), hash64_of(value, size)};
	head->size += size;
	return txn_put(txn, feed_key(head->feed, head->newest.number), value, size);
}

/* ---- Noticing an undone history -------------------------------------------------------------- */

static bool take_previous(void *arg, const struct item *item)
{
	struct tree_change change;

	/* A failure leaves a checksum that differs. */
	if (tree_change_parse(key_rest(item->key), item->value, &change) == 0)
		*(uint64_t *)arg = tree_change_previous(&change);
	return false;
}

/* Whether STATE is the newest one of INDEX, or the one before a change that INDEX has. */
static bool continues(struct tree_index *index, struct tree_cursor state)
{
	struct feed_head head;

	if (feed_head_get(index, FEED_RECORDS, &head) < 0)
		return false;
	uint64_t checksum = head.newest.checksum;
	return index_each(index, feed_key(FEED_RECORDS, state.number + 1), take_previous,
			  &checksum) == 0 &&
	       checksum == state.checksum;
}

void feed_before_swap(struct feed *feed, struct tree_index *shown, struct tree_index *fresh)
{
	struct feed_head head;

	/* On a replica, these lookups can be downloads. */
	if (atomic_load(&feed->is_read) &&
	    (feed_head_get(shown, FEED_RECORDS, &head) < 0 || !continues(fresh, head.newest)))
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

/* Reads the target of a link, or the path of a directory of records. */
[[nodiscard]] static int get_target(struct transaction *txn, uint64_t inode, struct item_copy *ret)
{
	const int r = txn_get(txn, key_of(ITEM_TARGET, inode, 0), ret);

	return r == -ENOENT ? -EBADMSG : r;
}

[[nodiscard]] static int add_change(struct transaction *txn, const struct entry *entry,
				    unsigned flags, struct feed_head *head)
{
	CLEANUP(buf_done) struct buf path = {.max = ITEM_VALUE_MAX};
	struct tree_change change = {.flags = flags |
					      (entry->is_directory ? CHANGE_OF_DIRECTORY : 0U)};
	struct item_copy item;
	int r = 0;

	if (tree_is_nested(entry->directory) && (r = get_target(txn, entry->directory, &item)) == 0)
		r = buf_append(&path, item.value.data, item.value.size);
	if (r == 0)
		r = buf_append(&path, entry->name, entry->size);
	if (r == 0 && !change.flags && (r = get_target(txn, entry->inode, &item)) == 0) {
		change.inode = entry->inode;
		change.target = feed_link_target(item.value);
	}
	change.path = buf_slice(&path);
	return r < 0 ? r : feed_append(txn, head, &change);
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
	int r = feed_head_get(txn->log->index, FEED_RECORDS, &head);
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
			r = add_change(txn, &before.of[i], CHANGE_DELETES, &head);
	for (size_t i = 0; r == 0 && i < after.count; i++)
		r = add_change(txn, &after.of[i], 0, &head);
	return r < 0 ? r : feed_head_put(txn, &head);
}
