/* Begins a transaction, appends it to the log, and applies it to the index. */
#include <errno.h>

#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "tree/log/log.h"
#include "tree/log/receipt.h"

/* ---- Starting ------------------------------------------------------------------------------- */

void txn_start(struct tree_log *log, struct transaction *ret)
{
	mutex_assert_held(&log->lock);
	*ret = (struct transaction){
		.log = log,
		.items = {.max = TXN_SIZE_MAX},
		.data = {.max = TXN_SIZE_MAX},
		.seq = log->seq + 1,
		.data_referenced = log->data_referenced,
	};
}

int txn_begin(struct tree_log *log, struct transaction *ret)
{
	int r = log->read_only ? -EROFS : engine_check_writable(log->engine, nullptr);
	if (r < 0)
		return r;
	waiting_lock(&log->lock);
	txn_start(log, ret);
	return 0;
}

/* ---- Applying -------------------------------------------------------------------------------- */

/* Makes embedded pointers in the encoded MAP absolute, and records SEQ in each segment used. */
static void resolve_pointers(struct tree_log *log, uint8_t *map, size_t size, uint64_t seq,
			     uint64_t self)
{
	struct tree_segment *segment = nullptr;

	for (size_t at = 0; at + EXTENT_SIZE <= size; at += EXTENT_SIZE) {
		uint64_t pointer = load_le64(map + at + 4);
		if (pointer_segment(pointer) == 0) {
			pointer += self;
			store_le64(map + at + 4, pointer);
		}
		segment = log_segment_of(log, pointer, segment);
		if (segment)
			segment->last_reference = seq;
	}
}

/* ITEM is an inode. R and BEFORE are the results of looking up its previous version. */
static void account_allocated(struct transaction *txn, const struct item *item, int r,
			      const struct item_copy *before)
{
	if (item->key.object >= atomic_load(&txn->log->allocated_end))
		return;
	txn->files_added += item_is_file(item);
	txn->allocated += item_allocated(item);
	if (r == 0) {
		const struct item old = {.key = item->key, .value = before->value};
		txn->files_added -= item_is_file(&old);
		txn->allocated -= item_allocated(&old);
	} else if (r != -ENOENT) {
		allocated_forget(txn->log);
		txn->allocated = 0;
		txn->files_added = 0;
	}
}

/*
 * Counts files and estimates unmapped bytes, from the cached old inodes. A transaction that
 * adds pages has one inode, and added bytes by which it does not grow have overwritten others.
 */
[[nodiscard]] static int account(struct transaction *txn)
{
	struct slice rest = {.data = txn->items.data, .size = txn->items.size};
	struct item_copy before;
	struct item item;
	uint64_t bytes = 0;

	while (rest.size > 0 && item_take(&rest, &item) == 0) {
		if (item.key.object == 0 || key_type(item.key) != ITEM_INODE)
			continue;
		const int r = item.key.object == txn->created
				      ? -ENOENT
				      : index_get(txn->log->index, item.key, &before);
		if (r == FETCH_NEEDED)
			return r;
		account_allocated(txn, &item, r, &before);
		if (r < 0)
			continue;
		uint64_t had = inode_stored(before.value) + txn->added;
		uint64_t has = item.tombstone ? 0 : inode_stored(item.value);
		bytes += had > has ? had - has : 0;
	}
	txn->freed += bytes;
	txn->releases |= bytes > 0 && txn->data.size == 0;
	return 0;
}

int txn_apply(struct tree_log *log, struct buf *items, uint64_t seq, uint32_t segment,
	      uint64_t offset)
{
	struct slice rest = buf_slice(items);
	struct item item;
	size_t count = 0;
	bool changes_feed = false;

	while (rest.size > 0) {
		if (item_take(&rest, &item) < 0)
			return -EBADMSG;
		count++;
		changes_feed |= key_type(item.key) == ITEM_CHANGE &&
				item.key.object == FEED_RECORDS;
		if (item.tombstone)
			continue;
		uint8_t *value = items->data + (item.value.data - items->data);
		if (key_type(item.key) == ITEM_MAP)
			resolve_pointers(log, value, item.value.size, seq,
					 pointer_make(segment, offset));
		else if (key_type(item.key) == ITEM_INODE && item.value.size > INODE_HEADER_SIZE)
			resolve_pointers(log, value + INODE_HEADER_SIZE,
					 item.value.size - INODE_HEADER_SIZE, seq,
					 pointer_make(segment, offset));
	}
	const int r = log_insert(log, buf_slice(items), count, seq);
	if (changes_feed)
		feed_wake(&log->feed);
	return r;
}

static int defer_adopted(const struct transaction *txn)
{
	struct tree_log *log = txn->log;
	uint8_t size[4];

	store_le32(size, (uint32_t)txn->items.size);
	int r = buf_reserve(&log->adopted, sizeof(size) + txn->items.size);
	if (r == 0)
		r = buf_append(&log->adopted, size, sizeof(size));
	if (r == 0)
		r = buf_append(&log->adopted, txn->items.data, txn->items.size);
	log->adopted_count += r == 0;
	return r;
}

/* Reserves memory first, so that a logged transaction cannot fail to apply. */
static int log_and_apply(struct transaction *txn)
{
	struct tree_log *log = txn->log;
	uint64_t offset = 0;

	int r = index_reserve(log->index, txn->count, txn->items.size);
	if (r == 0)
		r = account(txn);
	if (r == 0)
		r = txn->adopts ? defer_adopted(txn) : log_append(log, txn, &offset);
	if (r < 0)
		return r;
	const uint32_t segment = log->segment ? log->segment->number : 0;
	txn->pointer = pointer_make(segment, offset);
	r = txn_apply(log, &txn->items, txn->seq, segment, offset);
	invariant(r == 0);
	log->seq = txn->seq;
	atomic_fetch_add(&log->files, (uint64_t)txn->files_added);
	if (txn->allocated != 0)
		atomic_fetch_add(&log->allocated, txn->allocated);
	log->data_referenced = txn->data_referenced;
	return 0;
}

/* Marks the segments that this transaction has declared. */
static void note_segments(struct transaction *txn)
{
	struct slice rest = {.data = txn->items.data, .size = txn->items.size};
	struct item item;
	while (rest.size > 0 && item_take(&rest, &item) == 0) {
		if (item.key.object == 0 && key_type(item.key) == ITEM_SEGMENT)
			segment_by_number(txn->log->index, (uint32_t)key_rest(item.key))->declared =
				true;
	}
}

[[nodiscard]] static int put_receipt(struct transaction *txn)
{
	uint8_t value[RECEIPT_SIZE];
	struct key key;

	if (!receipt_encode(txn, &key, value))
		return 0;
	return txn_put(txn, key, value, sizeof(value));
}

int txn_finish(struct transaction *txn, int r)
{
	if (r == 0)
		r = feed_note(txn);
	if (r == 0)
		r = put_receipt(txn);
	if (r == 0 && txn->count > 0)
		r = log_and_apply(txn);
	if (r == 0) {
		receipt_note_logged(txn);
		note_segments(txn);
	}
	buf_done(&txn->items);
	buf_done(&txn->data);
	return r;
}

int txn_end(struct transaction *txn, int r)
{
	r = txn_finish(txn, r);
	mutex_unlock(&txn->log->lock);
	return r;
}
