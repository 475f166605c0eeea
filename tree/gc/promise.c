/*
 * fallocate(2) cannot place blocks in a log. It records a promise instead: ranges of a file whose
 * holes count against the free space of all other writes, like ZFS's reservations.
 *
 * A store that evicts also grants more than its disk holds. Such a promise is *thin*: it counts
 * against the quota, but has no disk space, and its writes cannot take that of other promises.
 *
 * Writes do not update promises. gc.promised is therefore an upper bound, which is recounted before
 * any write is refused.
 */
#include <errno.h>

#include "engine/resident.h"
#include "tree/gc/collector.h"

constexpr int PROMISE_HEADER_SIZE = 8;
constexpr int RANGE_SIZE = 16;
constexpr int RANGES_MAX = 64;

constexpr uint64_t SEQ_THIN = (uint64_t)1 << 63;

struct pages {
	uint64_t first, end;
};

struct promise {
	uint64_t inode;
	uint64_t seq; /* of the transaction that wrote it */
	bool thin;
	size_t count;
	struct pages ranges[RANGES_MAX + 2]; /* sorted and disjoint */
};

static struct pages pages_of(const struct range *range)
{
	return (struct pages){.first = range->offset / PAGE_SIZE_,
			      .end = (range->offset + range->size + PAGE_SIZE_ - 1) / PAGE_SIZE_};
}

static const struct pages all_pages = {.end = FILE_SIZE_MAX / PAGE_SIZE_};

static struct pages intersect(struct pages a, struct pages b)
{
	const uint64_t first = max_u64(a.first, b.first);
	return (struct pages){.first = first, .end = max_u64(first, min_u64(a.end, b.end))};
}

/* ---- Holes ----------------------------------------------------------------------------------- */

struct holes {
	struct pages pages;
	uint64_t count;
};

static bool subtract_map(void *arg, const struct item *item)
{
	struct holes *holes = arg;
	const uint64_t base = key_rest(item->key) * CHUNK_PAGES;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;

	for (unsigned i = 0; i < count; i++) {
		const uint64_t first = base + map.extents[i].first;
		const struct pages mapped = intersect(
			holes->pages, (struct pages){first, first + map.extents[i].pages});
		holes->count -= mapped.end - mapped.first;
	}
	return base + CHUNK_PAGES < holes->pages.end;
}

/* Adds the bytes of the unmapped PAGES to SUM. A deleted file has none. */
[[nodiscard]] static int add_holes(struct collector *gc, uint64_t inode, struct pages pages,
				   uint64_t *sum)
{
	struct holes holes = {.pages = pages, .count = pages.end - pages.first};
	const struct key key = key_of(ITEM_INODE, inode, 0);
	struct item_copy item;

	if (holes.count == 0)
		return 0;
	int r = index_get(gc->index, key, &item);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	if (subtract_map(&holes, &(struct item){.key = key, .value = item.value}))
		r = index_range(gc->index, key_of(ITEM_MAP, inode, pages.first / CHUNK_PAGES),
				key_of(ITEM_MAP, inode, (pages.end - 1) / CHUNK_PAGES),
				subtract_map, &holes);
	*sum += holes.count * PAGE_SIZE_;
	return r;
}

/* Likewise for the part of PAGES that PROMISE covers. */
[[nodiscard]] static int add_promised(struct collector *gc, const struct promise *promise,
				      struct pages pages, uint64_t *sum)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < promise->count; i++)
		r = add_holes(gc, promise->inode, intersect(promise->ranges[i], pages), sum);
	return r;
}

/* ---- Items ----------------------------------------------------------------------------------- */

/* RET has no ranges if INODE has no promise. */
[[nodiscard]] static int promise_get(struct collector *gc, uint64_t inode, struct promise *ret)
{
	struct item_copy item;
	struct slice field;

	*ret = (struct promise){.inode = inode};
	int r = index_get(gc->index, key_of(ITEM_PROMISE, 0, inode), &item);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	if (slice_take(&item.value, PROMISE_HEADER_SIZE, &field) == 0)
		ret->seq = load_le64(field.data);
	ret->thin = ret->seq & SEQ_THIN;
	while (ret->count < RANGES_MAX && slice_take(&item.value, RANGE_SIZE, &field) == 0) {
		const struct pages pages = {load_le64(field.data), load_le64(field.data + 8)};
		if (pages.first >= pages.end ||
		    (ret->count > 0 && pages.first < ret->ranges[ret->count - 1].end))
			return -EBADMSG;
		ret->ranges[ret->count++] = pages;
	}
	return 0;
}

[[nodiscard]] static int promise_put(struct transaction *txn, const struct promise *promise)
{
	const struct key key = key_of(ITEM_PROMISE, 0, promise->inode);
	uint8_t value[PROMISE_HEADER_SIZE + RANGES_MAX * RANGE_SIZE];
	size_t size = PROMISE_HEADER_SIZE;

	store_le64(value, txn->seq | (promise->thin ? SEQ_THIN : 0));
	for (size_t i = 0; i < promise->count; i++, size += RANGE_SIZE) {
		store_le64(value + size, promise->ranges[i].first);
		store_le64(value + size + 8, promise->ranges[i].end);
	}
	return promise->count ? txn_put(txn, key, value, size) : txn_delete(txn, key);
}

static void append(struct promise *promise, struct pages pages)
{
	if (pages.first == pages.end)
		return;
	if (promise->count > 0 && promise->ranges[promise->count - 1].end == pages.first)
		promise->ranges[promise->count - 1].end = pages.end;
	else
		promise->ranges[promise->count++] = pages;
}

/* Adds PAGES to the promise, or removes them. The result may have one range too many. */
static void promise_edit(struct promise *promise, struct pages pages, bool add)
{
	const struct promise old = *promise;

	promise->count = 0;
	for (size_t i = 0; i < old.count; i++)
		append(promise, intersect(old.ranges[i], (struct pages){0, pages.first}));
	if (add)
		append(promise, pages);
	for (size_t i = 0; i < old.count; i++)
		append(promise, intersect(old.ranges[i], (struct pages){pages.end, UINT64_MAX}));
}

/* If there are too many ranges, promises the narrowest gap too, and returns it. */
static struct pages close_gap(struct promise *promise)
{
	struct pages gap = {.end = UINT64_MAX};

	if (promise->count <= RANGES_MAX)
		return (struct pages){};
	for (size_t i = 1; i < promise->count; i++) {
		const struct pages next = {promise->ranges[i - 1].end, promise->ranges[i].first};
		if (next.end - next.first < gap.end - gap.first)
			gap = next;
	}
	promise_edit(promise, gap, true);
	return gap;
}

/* ---- Operations ------------------------------------------------------------------------------ */

int promise_classify(struct collector *gc, uint64_t inode, const struct range *range,
		     enum space_use *ret)
{
	uint64_t holes = 0, promised = 0;
	struct promise promise = {.count = 0};

	int r = add_holes(gc, inode, pages_of(range), &holes);
	if (r == 0 && holes > 0)
		r = promise_get(gc, inode, &promise);
	if (r == 0 && !(promise.thin && engine_evicts(gc->engine)))
		r = add_promised(gc, &promise, pages_of(range), &promised);
	*ret = holes == 0 ? USE_OVERWRITE : promised >= holes ? USE_PROMISED : USE_GROWTH;
	return r;
}

static bool covers(const struct promise *promise, uint64_t page)
{
	for (size_t i = 0; i < promise->count && promise->ranges[i].first <= page; i++)
		if (page < promise->ranges[i].end)
			return true;
	return false;
}

int promise_growth(struct collector *gc, const struct file *file, const struct inode *inode,
		   const struct range *range, uint64_t *ret)
{
	const struct pages pages = pages_of(range);
	struct extent_map map = inode->map;
	struct promise promise = {.inode = 0}; /* loaded at the first hole */
	uint64_t chunk = 0, growth = 0;
	int r = 0;

	for (uint64_t page = pages.first; r == 0 && page < pages.end; page++) {
		if (file_page(file, page))
			continue;
		const bool inside = page_used(page, inode->size) > 0;
		if (inside && chunk != page / CHUNK_PAGES) {
			chunk = page / CHUNK_PAGES;
			r = index_extent_map(gc->index, file->inode, chunk, &map);
		}
		if (r < 0 || (inside && map_find(&map, (unsigned)(page % CHUNK_PAGES))))
			continue;
		if (promise.inode == 0 && atomic_load(&gc->promised) > 0)
			r = promise_get(gc, file->inode, &promise);
		if (!covers(&promise, page))
			growth += PAGE_SIZE_;
	}
	if (r == 0)
		*ret = growth;
	return r;
}

int promise_make(struct collector *gc, uint64_t inode, const struct range *range,
		 enum quota_mode mode, uint64_t *ret_size)
{
	uint64_t holes = 0, promised = 0;
	struct transaction txn;
	struct promise promise;

	int r = add_holes(gc, inode, pages_of(range), &holes);
	if (r < 0 || holes == 0)
		return r;
	r = txn_begin(gc->log, &txn);
	if (r < 0)
		return r;
	r = promise_get(gc, inode, &promise);
	if (r == 0)
		r = add_promised(gc, &promise, pages_of(range), &promised);
	promise_edit(&promise, pages_of(range), true);
	if (r == 0)
		r = add_holes(gc, inode, close_gap(&promise), &holes);
	*ret_size = size_minus(holes, promised);
	if (r == 0)
		r = quota_take(gc, *ret_size, mode);
	if (r < 0)
		return txn_end(&txn, r);
	if (*ret_size > 0)
		r = free_space_check_promise(gc, *ret_size, &promise.thin);
	if (r == 0)
		r = promise_put(&txn, &promise);
	if (r == 0 && promise.thin)
		atomic_fetch_add(&gc->thin, holes);
	if (r == 0) /* all holes: FALLOC_FL_ZERO_RANGE may have made new ones in an old promise */
		atomic_fetch_add(&gc->promised, holes);
	quota_release(gc, *ret_size);
	return txn_end(&txn, r);
}

/*
 * Stored zeros can be evicted, but a promise takes local space, also in a clone on a smaller disk.
 * Zeros are therefore promised only up to the size of a segment, and never under disk_max.
 */
int promise_zeros(struct collector *gc, uint64_t inode, const struct range *range)
{
	struct transaction txn;
	struct promise promise;

	if (engine_disk_max(gc->engine) > 0)
		return -ENOSPC;
	int r = txn_begin(gc->log, &txn);
	if (r < 0)
		return r;
	if (atomic_load(&gc->promised) + range->size > gc->log->end_max)
		return txn_end(&txn, -ENOSPC);
	r = promise_get(gc, inode, &promise);
	promise_edit(&promise, pages_of(range), true);
	if (r == 0)
		r = promise.count > RANGES_MAX || promise.thin ? -ENOSPC
							       : promise_put(&txn, &promise);
	if (r == 0) {
		atomic_fetch_add(&gc->promised, range->size);
		atomic_store(&gc->promised_zeros, true);
	}
	return txn_end(&txn, r);
}

int promise_release(struct collector *gc, uint64_t inode, const struct range *range)
{
	const struct pages whole = {.first = (range->offset + PAGE_SIZE_ - 1) / PAGE_SIZE_,
				    .end = (range->offset + range->size) / PAGE_SIZE_};
	struct transaction txn;
	struct promise promise;

	int r = promise_get(gc, inode, &promise);
	if (r < 0 || promise.count == 0 || whole.first >= whole.end)
		return r;
	r = txn_begin(gc->log, &txn);
	if (r < 0)
		return r;
	txn.releases = true;
	r = promise_get(gc, inode, &promise);
	promise_edit(&promise, whole, false);
	const struct pages gap = close_gap(&promise);
	atomic_fetch_add(&gc->promised, (gap.end - gap.first) * PAGE_SIZE_);
	return txn_end(&txn, r < 0 ? r : promise_put(&txn, &promise));
}

/* Deletes a fulfilled promise unless it has changed. After a failure, the next recount retries. */
static void forget(struct collector *gc, const struct promise *promise)
{
	struct transaction txn;
	struct promise now;

	if (txn_begin(gc->log, &txn) < 0)
		return;
	int r = promise_get(gc, promise->inode, &now);
	if (r == 0 && now.seq == promise->seq)
		r = txn_delete(&txn, key_of(ITEM_PROMISE, 0, promise->inode));
	(void)txn_end(&txn, r);
}

struct recount {
	struct collector *gc;
	bool prune;
	uint64_t sum, thin;
	int result;
};

static bool recount_one(void *arg, const struct item *item)
{
	struct recount *recount = arg;
	struct promise promise;
	uint64_t size = 0;

	int r = promise_get(recount->gc, key_rest(item->key), &promise);
	if (r == 0)
		r = add_promised(recount->gc, &promise, all_pages, &size);
	if (r == 0 && size == 0 && recount->prune)
		forget(recount->gc, &promise);
	recount->sum += size;
	recount->thin += promise.thin ? size : 0;
	recount->result = r;
	return r == 0;
}

int promises_sum(struct collector *gc, uint64_t *ret)
{
	struct recount recount = {.gc = gc};

	int r = index_each(gc->index, key_of(ITEM_PROMISE, 0, 0), recount_one, &recount);
	if (r == 0)
		r = recount.result;
	if (r == 0)
		*ret = recount.sum;
	return r;
}

void promises_recount(struct collector *gc, bool prune)
{
	struct recount recount = {.gc = gc, .prune = prune && atomic_load(&gc->log->owned)};

	mutex_lock(&gc->promise_lock);
	/* The scan sees every promise that BEFORE includes. Later ones may count twice. */
	mutex_lock(&gc->log->lock);
	const uint64_t before = atomic_load(&gc->promised), thin = atomic_load(&gc->thin);
	atomic_store(&gc->promised_zeros, false);
	mutex_unlock(&gc->log->lock);
	if (index_each(gc->index, key_of(ITEM_PROMISE, 0, 0), recount_one, &recount) == 0 &&
	    recount.result == 0) {
		atomic_fetch_add(&gc->promised, recount.sum - before);
		atomic_fetch_add(&gc->thin, recount.thin - thin);
	}
	mutex_unlock(&gc->promise_lock);
}
