/*
 * Keeps, copies and deletes victims; see victims.h. A VICTIM item is {s64 time in ns, u8 1 for a record,
 * u64 the entry of its removal}.
 */
#include "tree/gc/victims.h"

#include <errno.h>

#include <protofs/clock.h>

#include "base/clock.h"
#include "tree/log/xattr_item.h"

constexpr int REMOVAL_OFFSET = 9;
constexpr int VALUE_SIZE = REMOVAL_OFFSET + sizeof(uint64_t);
constexpr int BATCH_MAX = 512; /* victims or extent maps in one transaction */

int victim_put(struct transaction *txn, uint64_t inode, bool is_record, uint64_t removal)
{
	uint8_t value[VALUE_SIZE] = {[8] = is_record};

	store_le64(value, (uint64_t)index_now_ns(txn->log->index));
	store_le64(value + REMOVAL_OFFSET, removal);
	return txn_put(txn, victim_key(inode), value, sizeof(value));
}

int victim_removal(struct tree_index *index, uint64_t inode, uint64_t *ret)
{
	struct item_copy item;

	const int r = index_get(index, victim_key(inode), &item);
	if (r == 0)
		*ret = item.value.size >= VALUE_SIZE ? load_le64(item.value.data + REMOVAL_OFFSET)
						     : 0;
	return r;
}

int victim_shelve(struct transaction *txn, uint64_t number, struct inode *inode)
{
	const struct key promise = key_of(ITEM_PROMISE, 0, number);
	struct item_copy item;

	int r = txn_get(txn, promise, &item);
	if (r == 0)
		r = txn_delete(txn, promise);
	inode->flags |= INODE_SHELVED;
	return r < 0 && r != -ENOENT ? r : txn_put_inode(txn, number, inode);
}

/* ---- Copying --------------------------------------------------------------------------------- */

struct copying {
	struct transaction txn;
	uint64_t from, to;
	uint64_t chunk; /* the next one; 0 after the last */
	struct inode copy;
	unsigned count;
	int result;
};

static bool copy_map(void *arg, const struct item *item)
{
	struct copying *copying = arg;
	const uint64_t chunk = key_rest(item->key);
	struct extent_map map;

	if (chunk >= CHUNKS_OF_XATTRS)
		return false;
	if (copying->count++ == BATCH_MAX) {
		copying->chunk = chunk;
		return false;
	}
	copying->result = map_parse(item->value, &map);
	if (copying->result == 0)
		copying->result =
			txn_put_map(&copying->txn, copying->to, &copying->copy, chunk, 0, &map);
	return copying->result == 0;
}

/* The collector may move the data between two transactions, so each reads the map of chunk 0 again. */
[[nodiscard]] static int copy_some(struct copying *copying)
{
	struct transaction *txn = &copying->txn;
	const uint64_t first = copying->chunk;
	const bool begins = copying->to == 0;

	int r = txn_inode(txn, begins ? copying->from : copying->to, &copying->copy);
	if (r == 0 && begins)
		r = txn_take_inode(txn, false);
	if (r == 0 && begins) {
		copying->to = txn->created;
		copying->copy.links = 0;
		copying->copy.flags = INODE_SHELVED;
		copying->copy.stored = map_stored(&copying->copy.map);
		r = victim_put(txn, copying->to, false, 0);
	}
	if (r == 0 && begins) /* the mode alone may admit users whom the ACL denies */
		r = acl_copy(txn, copying->from, copying->to, &copying->copy);
	copying->chunk = copying->count = 0;
	if (r == 0 && copying->copy.size > CHUNK_SIZE)
		r = index_each(txn->log->index, key_of(ITEM_MAP, copying->from, first), copy_map,
			       copying);
	if (r == 0)
		r = copying->result;
	return r < 0 ? r : txn_put_inode(txn, copying->to, &copying->copy);
}

/* A copy that is left incomplete has no entry, and expires like any victim. */
int victim_copy(struct file_table *files, struct file *file, uint64_t *ret)
{
	struct copying copying = {.from = file->inode, .chunk = 1};

	int r = writeback_file(files, file);
	while (r == 0 && copying.chunk != 0) {
		r = txn_begin(files->log, &copying.txn);
		if (r == 0)
			r = txn_end(&copying.txn, copy_some(&copying));
	}
	if (r == 0)
		*ret = copying.to;
	return r;
}

/* ---- Scanning and deleting ------------------------------------------------------------------- */

struct batch {
	size_t count;
	struct victim of[BATCH_MAX];
};

static bool add_to_batch(void *arg, const struct item *item)
{
	struct batch *batch = arg;
	const bool is_valid = item->value.size >= REMOVAL_OFFSET;

	batch->of[batch->count++] =
		(struct victim){.inode = key_rest(item->key),
				.time_ns = is_valid ? (int64_t)load_le64(item->value.data) : 0,
				.is_record = is_valid && item->value.data[8]};
	return batch->count < BATCH_MAX;
}

[[nodiscard]] static int drop_in(struct collector *gc, struct transaction *txn, uint64_t number)
{
	struct inode inode;

	int r = index_inode(gc->index, number, &inode);
	if (r == 0 && inode.flags & INODE_SHELVED)
		r = file_is_held(gc->files, number)
			    ? txn_put(txn, key_of(ITEM_ORPHAN, 0, number), "", 0)
			    : txn_delete(txn, key_of(ITEM_INODE, number, 0));
	return r < 0 && r != -ESTALE ? r : txn_delete(txn, victim_key(number));
}

[[nodiscard]] static int drop(struct collector *gc, const struct victim *victims, size_t count)
{
	struct transaction txn;

	int r = txn_begin(gc->log, &txn);
	if (r < 0)
		return r;
	for (size_t i = 0; r == 0 && i < count; i++)
		r = drop_in(gc, &txn, victims[i].inode);
	return txn_end(&txn, r);
}

[[nodiscard]] static int read_inode(struct collector *gc, struct victim *victim)
{
	struct inode inode;

	const int r = index_inode(gc->index, victim->inode, &inode);
	if (r == 0) {
		victim->stored = inode.stored;
		victim->birth_ns = inode.birth_ns;
	}
	return r == -ESTALE ? 0 : r;
}

/* Returns 1 if the scan goes on. */
[[nodiscard]] static int scan_batch(struct collector *gc, struct victim_scan *scan)
{
	enum victim_choice choice = VICTIM_STAYS;
	struct batch batch;
	size_t chosen = 0;

	batch.count = 0;
	int r = index_each(gc->index, victim_key(scan->after + 1), add_to_batch, &batch);
	for (size_t i = 0; r == 0 && i < batch.count && choice != VICTIMS_END; i++) {
		struct victim *victim = &batch.of[i];
		scan->after = victim->inode;
		r = scan->reads_inodes ? read_inode(gc, victim) : 0;
		choice = r < 0 ? VICTIM_STAYS : scan->choose(scan->arg, victim);
		if (choice != VICTIM_GOES)
			continue;
		if (victim->time_ns > scan->newest_ns)
			scan->newest_ns = victim->time_ns;
		batch.of[chosen++] = *victim;
	}
	if (r == 0 && chosen > 0)
		r = drop(gc, batch.of, chosen);
	if (r < 0)
		return r;
	scan->dropped += chosen;
	return batch.count == BATCH_MAX && choice != VICTIMS_END;
}

int victims_scan(struct collector *gc, struct victim_scan *scan)
{
	int r;

	while ((r = scan_batch(gc, scan)) > 0)
		;
	return r;
}

/* ---- Giving way ------------------------------------------------------------------------------ */

constexpr int RANKS = 129;

/* A rank is the logarithm of size times age. Only one rank is deleted in part. */
struct ranking {
	int64_t now_ns;
	struct victim_filter filter;
	uint64_t sizes[RANKS];
	unsigned lowest; /* the lowest rank that goes, */
	uint64_t left;   /* with so many bytes */
};

static uint64_t size_of(const struct victim *victim)
{
	return victim->stored + INODE_HEADER_SIZE;
}

static bool passes(const struct victim_filter *filter, const struct victim *victim)
{
	return victim->stored >= filter->size_min &&
	       (filter->before_ns == 0 || victim->time_ns < filter->before_ns);
}

static unsigned bit_width(uint64_t value)
{
	return value ? 64 - (unsigned)__builtin_clzll(value) : 0;
}

static unsigned rank_of(const struct ranking *ranking, const struct victim *victim)
{
	const int64_t age_s = (ranking->now_ns - victim->time_ns) / SECOND_NS;

	return bit_width(size_of(victim)) + bit_width(age_s > 0 ? (uint64_t)age_s : 0);
}

static enum victim_choice add_to_rank(void *arg, const struct victim *victim)
{
	struct ranking *ranking = arg;

	if (passes(&ranking->filter, victim))
		ranking->sizes[rank_of(ranking, victim)] += size_of(victim);
	return VICTIM_STAYS;
}

static enum victim_choice choose_by_rank(void *arg, const struct victim *victim)
{
	struct ranking *ranking = arg;
	const unsigned rank = rank_of(ranking, victim);

	if (!passes(&ranking->filter, victim) || rank < ranking->lowest ||
	    (rank == ranking->lowest && ranking->left == 0))
		return VICTIM_STAYS;
	if (rank == ranking->lowest)
		ranking->left = size_minus(ranking->left, size_of(victim));
	return VICTIM_GOES;
}

[[nodiscard]] static int rank_all(struct collector *gc, struct ranking *ranking)
{
	ranking->now_ns = index_now_ns(gc->index);
	return victims_scan(
		gc,
		&(struct victim_scan){.reads_inodes = true, .choose = add_to_rank, .arg = ranking});
}

int victims_size(struct collector *gc, struct victim_filter filter, uint64_t *ret)
{
	struct ranking ranking = {.filter = filter};

	const int r = rank_all(gc, &ranking);
	*ret = 0;
	for (size_t i = 0; i < RANKS; i++)
		*ret += ranking.sizes[i];
	return r;
}

int victims_give_way(struct collector *gc, struct victim_filter filter, uint64_t size)
{
	struct ranking ranking = {.filter = filter, .lowest = RANKS - 1, .left = size};
	struct victim_scan scan = {.reads_inodes = true, .choose = choose_by_rank, .arg = &ranking};

	int r = rank_all(gc, &ranking);
	for (; ranking.lowest > 0 && ranking.sizes[ranking.lowest] < ranking.left; ranking.lowest--)
		ranking.left -= ranking.sizes[ranking.lowest];
	if (r == 0)
		r = victims_scan(gc, &scan);
	if (scan.dropped > 0)
		undo_note_dropped(gc, scan.newest_ns);
	return r < 0 ? r : scan.dropped > 0;
}

void undo_note_dropped(struct collector *gc, int64_t time_ns)
{
	const struct clock *clock = gc->log->options->clock;

	atomic_store(&gc->undo_dropped_ns, (int64_t)clock->wall_ns(clock));
	if (time_ns > atomic_load(&gc->undo_dropped_until_ns))
		atomic_store(&gc->undo_dropped_until_ns, time_ns);
	atomic_fetch_add(&gc->undo_dropped, 1);
}
