/* Searches for the newest manifest, and merges the chain's lists into one state. */
#include "cloud/manifest/chain.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/model/errors.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wave.h"
#include "cloud/encoding/object.h"
#include "cloud/manifest/cache.h"

constexpr int FIRST_READ_SIZE = 65536;
constexpr int FIND_ROUNDS_MAX = 10000;
constexpr int LISTED_MAX = 512; /* within one page of a listing; beyond that, a search is faster */
constexpr int PROBES_MAX = 4;   /* of a search, at once */
constexpr int GROWTH = 8;       /* of its steps */

/* ---- The newest ----------------------------------------------------------------------------- */

static int exists(struct block_store *store, uint64_t n, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	int r = block_store_head(store, block_key_of_manifest(n, key), &head, err);
	if (r == -ENOENT)
		return 0;
	return r < 0 ? r : 1;
}

static int note_first(void *arg, const struct block_object *manifest)
{
	uint64_t *first = arg;
	*first = manifest->key.position;
	return -EEXIST; /* one is enough */
}

int manifest_find_next(struct block_store *store, uint64_t n, struct reterr *err, uint64_t *ret)
{
	char key[BLOCK_KEY_MAX + 1];
	uint64_t first = 0;
	int r = block_list_manifests(store, n > 0 ? block_key_of_manifest(n, key) : "", note_first,
				     &first, err);
	if (r < 0 && first == 0)
		return r;
	*ret = first;
	return 0;
}

struct probes {
	struct block_store *store;
	size_t count;
	uint64_t n[PROBES_MAX]; /* ascending */
	bool found[PROBES_MAX];
};

static int send_probe(void *arg, size_t i, struct reterr *err)
{
	struct probes *p = arg;
	const int r = p->n[i] > BLOCK_KEY_POSITION_MAX ? 0 : exists(p->store, p->n[i], err);

	p->found[i] = r > 0;
	return r;
}

/*
 * Finds a manifest that is less than PRECISION before the end of consecutive numbers: in growing
 * steps, then by dividing the range. LOW exists, or is 0.
 */
static int search(struct block_store *store, uint64_t low, uint64_t precision, struct reterr *err,
		  uint64_t *ret)
{
	struct probes p = {.store = store,
			   .count = precision > 1 && block_wave_width(store) > 1 ? PROBES_MAX : 1};
	uint64_t high = UINT64_MAX, step = precision;

	while (high - low > precision) {
		for (size_t i = 0; i < p.count; i++) {
			p.n[i] = low + (high == UINT64_MAX
						? step
						: (high - low) / (p.count + 1) * (i + 1));
			if (step <= BLOCK_KEY_POSITION_MAX / GROWTH)
				step *= GROWTH;
		}
		const int r = block_wave(p.count, send_probe, &p, err);
		if (r < 0)
			return r;
		size_t i = 0;
		for (; i < p.count && p.found[i]; i++)
			low = p.n[i];
		if (i < p.count)
			high = p.n[i];
	}
	*ret = low;
	return 0;
}

struct listing {
	uint64_t last;
	unsigned count;
};

static int note_last(void *arg, const struct block_object *manifest)
{
	struct listing *listing = arg;

	listing->last = manifest->key.position;
	return ++listing->count < LISTED_MAX ? 0 : -ERANGE;
}

/* Listings cross the gaps between old claims. Consecutive numbers may be millions, and are searched. */
static int find_after(struct block_store *store, uint64_t after, struct reterr *err, uint64_t *ret)
{
	char key[BLOCK_KEY_MAX + 1];
	struct listing listing = {.last = 0};

	for (unsigned round = 0; round < FIND_ROUNDS_MAX; round++) {
		listing.count = 0;
		int r = block_list_manifests(store,
					     after > 0 ? block_key_of_manifest(after, key) : "",
					     note_last, &listing, err);
		if (listing.count == LISTED_MAX)
			r = search(store, listing.last, LISTED_MAX, err, &listing.last);
		if (r < 0)
			return r;
		if (listing.count < LISTED_MAX) {
			*ret = listing.last;
			return 0;
		}
		after = listing.last;
	}
	return reterr_set(err, -E2BIG, "the manifest sequence has too many gaps");
}

int manifest_find_last(struct block_store *store, uint64_t hint, struct reterr *err, uint64_t *ret)
{
	int r = find_after(store, hint > 0 ? hint - 1 : 0, err, ret);
	return r == 0 && *ret == 0 && hint > 1 ? find_after(store, 0, err, ret) : r;
}

int manifest_find_newest(struct block_store *store, struct reterr *err, uint64_t *ret)
{
	uint64_t n = 0;

	int r = find_after(store, 0, err, &n);
	if (r == 0) /* the listings of some servers lag */
		r = search(store, n, 1, err, &n);
	if (r < 0)
		return r;
	if (n == 0)
		return reterr_set(err, -ENOENT, "there is no manifest");
	*ret = n;
	return 0;
}

/* ---- Reading one ---------------------------------------------------------------------------- */

/* Grows BUFFER to what KEY needs. */
static int fetch(struct block_store *store, const char *key, struct buf *buffer,
		 struct block_head *head, struct reterr *err)
{
	int r = buf_reserve(buffer, FIRST_READ_SIZE);
	if (r == 0)
		r = block_store_get(store, key, buffer->data, FIRST_READ_SIZE, head, err);
	if (r != -EFBIG)
		return r == -ENOMEM ? reterr_set(err, r, "out of memory for %s", key) : r;

	r = block_store_head(store, key, head, err);
	if (r < 0)
		return r;
	if (head->size > MANIFEST_SIZE_MAX)
		return reterr_set(err, -EBADMSG,
				  "%s: %" PRIu64 " bytes exceed the maximum manifest size", key,
				  head->size);
	r = buf_reserve(buffer, (size_t)head->size);
	if (r < 0)
		return reterr_set(err, r, "out of memory for %s", key);
	r = block_store_get(store, key, buffer->data, (size_t)head->size, head, err);
	return r == -EFBIG ? reterr_set(err, -EBADMSG, "%s grew while it was read", key) : r;
}

static int get_from(struct block_store *store, uint64_t n, struct reterr *err, struct manifest *ret,
		    struct hash *ret_hash, struct block_head *ret_head)
{
	CLEANUP(buf_done) struct buf buffer = {.max = MANIFEST_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head = {.size = 0};
	struct reterr why = {};

	int r = fetch(store, block_key_of_manifest(n, key), &buffer, &head, err);
	if (r < 0)
		return r;
	struct slice text = {.data = buffer.data, .size = (size_t)head.size};
	*ret_hash = hash_of(text.data, text.size);
	if (head.recorded && !hash_equal(&head.hash, ret_hash))
		return reterr_set(err, -EBADMSG, "%s is corrupt: its checksum does not match", key);

	r = object_refuse_encoded(key, text, err);
	if (r < 0)
		return r;
	r = manifest_parse(text, ret, &why);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", key, why.text);
	if (ret->n != n) {
		manifest_done(ret);
		return reterr_set(err, -EBADMSG, "%s contains the wrong manifest number, %" PRIu64,
				  key, ret->n);
	}
	if (ret_head)
		*ret_head = head;
	return 0;
}

int manifest_get(struct block_store *store, uint64_t n, struct reterr *err, struct manifest *ret,
		 struct hash *ret_hash, struct block_head *ret_head)
{
	int r = get_from(store, n, err, ret, ret_hash, ret_head);
	if (r != -ERR_DESTROYED)
		return r;
	/* A tombstone is never encoded. Even without a valid tag it occupies its number, and so fences. */
	CLEANUP(manifest_done) struct manifest plain = {};
	struct hash tag = {{}};
	r = get_from(codec_stored(store), n, err, &plain, ret_hash, ret_head);
	if (r == 0)
		r = codec_tombstone_tag(store, n, plain.host, &tag, err);
	if (r < 0)
		return r;
	*ret = (struct manifest){
		.n = n, .mark = MARK_DESTROYING, .is_claim = true, .session = plain.session};
	ret->unauthenticated = r > 0 && !hash_equal(&tag, &plain.previous);
	memcpy(ret->host, plain.host, sizeof(ret->host));
	return 0;
}

int manifest_refuse_unauthenticated(uint64_t n, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];

	return reterr_set(
		err, -ERR_DESTROYED,
		"%s marks this filesystem as being destroyed, but was not written with its key. "
		"If you began that, finish with `protofs destroy --force URL`. "
		"Otherwise delete that object, and check who can write to the bucket",
		block_key_of_manifest(n, key));
}

/* Bisects for the last manifest below N; 0 if there is none. */
static int find_previous(struct block_store *store, uint64_t n, struct reterr *err, uint64_t *ret)
{
	uint64_t low = 0, high = n;

	for (uint64_t probe = n - 1; high - low > 1; probe = low + (high - low) / 2) {
		uint64_t next = 0;
		int r = manifest_find_next(store, probe - 1, err, &next);
		if (r < 0)
			return r;
		if (next >= probe && next < high)
			low = next;
		else
			high = probe;
	}
	*ret = low;
	return 0;
}

int manifest_get_until(struct block_store *store, uint64_t n, struct reterr *err,
		       struct manifest *ret, struct hash *ret_hash, struct block_head *ret_head)
{
	for (unsigned steps = 0; n > 0 && steps < MANIFEST_STEPS_MAX; steps++) {
		int r = manifest_get(store, n, err, ret, ret_hash, ret_head);
		if (r != -ENOENT && r != -EBADMSG)
			return r;
		r = find_previous(store, n, err, &n);
		if (r < 0)
			return r;
	}
	return reterr_set(err, -ENOENT, "no valid manifest is left");
}

/* ---- Reading the chain ---- */

void manifest_chain_done(struct manifest_chain *chain)
{
	manifest_done(&chain->newest);
	free(chain->segments);
	*chain = (struct manifest_chain){.count = 0};
}

static int compare(const void *a, const void *b)
{
	const struct chain_segment *x = a, *y = b;
	int order = memcmp(x->segment.uuid.bytes, y->segment.uuid.bytes, 16);
	if (order != 0)
		return order;
	return x->n > y->n ? -1 : x->n < y->n;
}

/* Sorts the entries, and keeps the newest of each segment. */
static void unite(struct manifest_chain *chain)
{
	size_t kept = 0;
	SORT(chain->segments, chain->count, compare);
	for (size_t i = 0; i < chain->count; i++)
		if (kept == 0 || !uuid_equal(&chain->segments[kept - 1].segment.uuid,
					     &chain->segments[i].segment.uuid))
			chain->segments[kept++] = chain->segments[i];
	chain->count = kept;
}

static int reserve(struct manifest_chain *chain, size_t more, struct reterr *err)
{
	if (chain->capacity - chain->count >= more)
		return 0;
	unite(chain);
	if (chain->count > MANIFEST_CHAIN_SEGMENTS_MAX)
		return reterr_set(err, -E2BIG, "the manifests list more than %zu segments",
				  MANIFEST_CHAIN_SEGMENTS_MAX);
	size_t needed = chain->count + more;
	if (chain->capacity >= 2 * needed)
		return 0;
	void *segments = realloc(chain->segments, 2 * needed * sizeof(*chain->segments));
	if (!segments)
		return reterr_set(err, -ENOMEM, "out of memory for a list of %zu segments", needed);
	chain->segments = segments;
	chain->capacity = 2 * needed;
	return 0;
}

/* Manifests are read from the newest back, so M can only add older roots. */
static int absorb_roots(struct manifest *newest, const struct manifest *m)
{
	CLEANUP(root_history_done) struct root_history own = {};
	const struct root_entry root = {
		.seq = m->root.seq,
		.segment = m->root.segment,
		.offset = m->root.offset,
		.time_ns = m->root.time_ns,
		.node = m->root.node,
		.payload = {m->root.payload, m->root.payload_size},
	};

	if (newest->history.first == 0 || m->history.first == 0)
		return 0;
	int r = root_history_add(&own, &root);
	if (r == 0)
		r = root_history_prepend(&newest->history, buf_slice(&own.records),
					 newest->root.seq);
	return r < 0 ? r
		     : root_history_prepend(&newest->history, buf_slice(&m->history.records),
					    newest->root.seq);
}

static int absorb(struct manifest_chain *chain, const struct manifest *m, const struct hash *hash,
		  struct reterr *err)
{
	int r = m->segment_count > 0 ? reserve(chain, m->segment_count, err) : 0;
	if (r < 0)
		return r;
	for (size_t i = 0; i < m->segment_count; i++)
		chain->segments[chain->count++] =
			(struct chain_segment){.segment = m->segments[i], .n = m->n};
	chain->archive = m->archive;
	if (absorb_roots(&chain->newest, m) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the earlier roots");
	if (!manifest_is_run(m))
		return 0;
	if (chain->run_count == MANIFEST_RUNS_MAX)
		return reterr_set(err, -E2BIG, "the segment list spans too many manifests");
	chain->runs[chain->run_count++] =
		(struct manifest_run){.n = m->n, .hash = *hash, .entries = m->segment_count};
	return 0;
}

/* What a reader does at a missing or corrupt manifest. */
enum gaps { GAPS_FAIL, GAPS_SKIP };

struct reader {
	struct block_store *store;
	struct manifest_cache *cache;
	uint64_t known; /* it ends at this manifest */
	enum gaps gaps;
	uint64_t last; /* the manifest that it has just read */
};

/* A manifest that names its direct predecessor usually follows more of that kind. */
static uint64_t read_ahead_floor(const struct reader *reader, const struct manifest_chain *chain,
				 uint64_t n)
{
	if (n + 1 != reader->last)
		return n;
	return chain->newest.pruned > reader->known ? chain->newest.pruned : reader->known + 1;
}

/* Reads manifest N, whose hash must be WANTED unless that is nullptr, into the chain. RET has no lists. */
static int step(struct reader *reader, struct manifest_chain *chain, uint64_t n,
		const struct hash *wanted, struct reterr *err, struct manifest *ret)
{
	const struct cached_manifest *got;
	int r = manifest_cache_get(reader->cache, reader->store, n,
				   read_ahead_floor(reader, chain, n), err, &got);
	reader->last = n;
	if (r == -ENOENT)
		return reterr_set(err, -EBADMSG,
				  "manifest %" PRIu64 " is missing: the chain is broken", n);
	if (r < 0)
		return r;
	const struct hash hash = got->hash;
	*ret = manifest_head(&got->manifest);
	if (wanted && !hash_equal(&hash, wanted))
		r = reterr_set(err, -EBADMSG,
			       "manifest %" PRIu64
			       " does not match the reference to it in a later manifest",
			       n);
	else if (ret->block_size != chain->newest.block_size)
		r = reterr_set(err, -EBADMSG, "manifest %" PRIu64 " has a different block size", n);
	else
		r = absorb(chain, &got->manifest, &hash, err);
	return r;
}

static int start(struct block_store *store, struct manifest_chain *chain, uint64_t n,
		 enum gaps gaps, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest newest = {};
	struct block_head head = {};
	int r = gaps == GAPS_SKIP ? manifest_get_until(store, n, err, &newest, &chain->hash, &head)
				  : manifest_get(store, n, err, &newest, &chain->hash, &head);
	if (r == -ENOENT && gaps == GAPS_SKIP)
		return reterr_set(err, -EBADMSG, "all its manifests (roots/) are corrupt");
	if (r < 0)
		return r;
	if (newest.unauthenticated)
		return manifest_refuse_unauthenticated(newest.n, err);
	if (newest.mark == MARK_DESTROYING)
		return object_refuse_tombstone(err);
	chain->gap = newest.n < n ? n : 0;
	chain->has_metadata = head.recorded;
	chain->newest = manifest_head(&newest);
	chain->newest.lost = newest.lost;
	newest.lost = (struct segment_ranges){};
	return absorb(chain, &newest, &chain->hash, err);
}

static int follow(struct reader *reader, struct manifest_chain *chain, struct reterr *err)
{
	const struct hash *wanted = &chain->since_hash;

	uint64_t base = chain->newest.base;
	chain->since = chain->newest.since < base ? 0 : chain->newest.since;
	chain->since_hash = chain->newest.since_hash;
	for (unsigned steps = 1; chain->since > reader->known; steps++) {
		struct manifest m;
		uint64_t previous = 0;
		if (steps == MANIFEST_STEPS_MAX)
			return reterr_set(err, -E2BIG,
					  "none of the last %d manifests has a full segment list",
					  MANIFEST_STEPS_MAX);
		int r = step(reader, chain, chain->since, wanted, err, &m);
		if (r == 0) {
			if (!wanted) /* the lost manifest may have been a slice */
				base = m.base;
			chain->since = m.since < base ? 0 : m.since;
			chain->since_hash = m.since_hash;
			wanted = &chain->since_hash;
			continue;
		}
		if (r != -EBADMSG || reader->gaps == GAPS_FAIL)
			return r;
		if (chain->gap == 0)
			chain->gap = chain->since;
		r = find_previous(reader->store, chain->since, err, &previous);
		/* The claims that pruning has left are long outdated. */
		if (r < 0 || previous == 0 || previous < chain->newest.pruned)
			return r;
		chain->since = previous;
		wanted = nullptr;
	}
	return 0;
}

static void reverse(struct manifest_chain *chain)
{
	for (unsigned i = 0, j = chain->run_count; i + 1 < j; i++) {
		j--;
		struct manifest_run run = chain->runs[i];
		chain->runs[i] = chain->runs[j];
		chain->runs[j] = run;
	}
}

static int compare_gone(const void *a, const void *b)
{
	const struct chain_segment *x = a, *y = b;
	return x->segment.gone != y->segment.gone ? x->segment.gone - y->segment.gone
						  : compare(a, b);
}

static void part_gone(struct manifest_chain *chain)
{
	for (size_t i = 0; i < chain->count; i++)
		chain->gone += chain->segments[i].segment.gone;
	if (chain->gone > 0)
		SORT(chain->segments, chain->count, compare_gone);
	chain->count -= chain->gone;
}

/* A checksum may be of the old bytes of a lost range or of zeros, so it verifies nothing. */
static void drop_sums_of_lost(struct manifest_chain *chain)
{
	for (size_t i = 0; chain->newest.lost.count > 0 && i < chain->count; i++) {
		struct manifest_segment *entry = &chain->segments[i].segment;
		const struct segment_range all = {entry->uuid, 0, entry->length};
		if (segment_ranges_find(&chain->newest.lost, &all, nullptr))
			entry->summed = false;
	}
}

static int arrange(struct manifest_chain *chain, struct reterr *err)
{
	unite(chain);
	part_gone(chain);
	drop_sums_of_lost(chain);
	if (chain->count > MANIFEST_CHAIN_SEGMENTS_MAX)
		return reterr_set(err, -E2BIG, "the manifests list more than %zu segments",
				  MANIFEST_CHAIN_SEGMENTS_MAX);
	return 0;
}

int manifest_chain_add(struct manifest_chain *chain, const struct manifest_segment *entries,
		       size_t count, struct reterr *err)
{
	size_t added = 0;
	const size_t total = chain->count + chain->gone;

	if (array_reserve(&chain->segments, &chain->capacity, total + count + 1,
			  sizeof(*chain->segments)) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < count; i++)
		if (!manifest_chain_find(chain, &entries[i].uuid))
			chain->segments[total + added++] =
				(struct chain_segment){.segment = entries[i]};
	chain->count = total + added;
	chain->gone = 0;
	return arrange(chain, err);
}

static int read_with(struct reader reader, uint64_t n, struct reterr *err,
		     struct manifest_chain *ret)
{
	struct manifest_chain chain = {.count = 0};
	int r = start(reader.store, &chain, n, reader.gaps, err);
	reader.last = n;
	if (r == 0)
		r = follow(&reader, &chain, err);
	if (r == 0)
		r = arrange(&chain, err);
	reverse(&chain);
	if (r < 0) {
		manifest_chain_done(&chain);
		return r;
	}
	*ret = chain;
	return 0;
}

static int read_chain(struct block_store *store, uint64_t n, uint64_t known, enum gaps gaps,
		      struct reterr *err, struct manifest_chain *ret)
{
	CLEANUP(manifest_cache_done) struct manifest_cache cache = {};

	return read_with(
		(struct reader){.store = store, .cache = &cache, .known = known, .gaps = gaps}, n,
		err, ret);
}

int manifest_chain_read_cached(struct block_store *store, struct manifest_cache *cache, uint64_t n,
			       struct reterr *err, struct manifest_chain *ret)
{
	return read_with((struct reader){.store = store, .cache = cache}, n, err, ret);
}

int manifest_chain_read_at(struct block_store *store, uint64_t n, struct reterr *err,
			   struct manifest_chain *ret)
{
	return read_chain(store, n, 0, GAPS_FAIL, err, ret);
}

int manifest_chain_read_since(struct block_store *store, uint64_t n, uint64_t known,
			      struct reterr *err, struct manifest_chain *ret)
{
	return read_chain(store, n, known, GAPS_FAIL, err, ret);
}

int manifest_chain_read_left(struct block_store *store, struct reterr *err,
			     struct manifest_chain *ret)
{
	uint64_t n;
	int r = manifest_find_newest(store, err, &n);
	return r < 0 ? r : read_chain(store, n, 0, GAPS_SKIP, err, ret);
}

int manifest_chain_read(struct block_store *store, struct reterr *err, struct manifest_chain *ret)
{
	uint64_t n;
	int r = manifest_find_newest(store, err, &n);
	return r < 0 ? r : manifest_chain_read_at(store, n, err, ret);
}

static const struct chain_segment *find(const struct chain_segment *segments, size_t count,
					const struct uuid *uuid)
{
	return SEARCH(uuid, segments, count, compare_uuids);
}

const struct chain_segment *manifest_chain_find(const struct manifest_chain *chain,
						const struct uuid *uuid)
{
	return find(chain->segments, chain->count, uuid);
}

bool manifest_chain_is_gone(const struct manifest_chain *chain, const struct uuid *uuid)
{
	if (chain->since == 0 && manifest_archive_may_have(&chain->archive, uuid))
		return !manifest_chain_find(chain, uuid);
	return chain->gone > 0 && find(chain->segments + chain->count, chain->gone, uuid);
}
