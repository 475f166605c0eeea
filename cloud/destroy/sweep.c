/*
 * Counts and deletes the objects of a filesystem. A listing shows only valid keys, and a valid key
 * after any further prefix is invalid, so foreign objects and nested filesystems never get here.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "cloud/backend/block_wave.h"
#include "cloud/destroy/destroy.h"
#include "cloud/encoding/object.h"
#include "cloud/manifest/chain.h"

constexpr char OWNER[] = "owner";

constexpr int REQUEST_KEYS_MAX = 1000;
constexpr int REQUEST_KEYS_MIN = 50; /* below this, a further request at once gains nothing */
constexpr int REQUESTS_MAX = 8;
constexpr int BATCH_MAX = REQUESTS_MAX * REQUEST_KEYS_MAX;
constexpr int PASSES_MAX = 10;

/* This is the only key that another program may also use, so the contents decide. */
static int visit_owner(struct block_store *stored, block_store_list_fn *fn, void *arg,
		       struct reterr *err)
{
	uint8_t bytes[32];
	size_t size = 0;

	int r = block_store_get_range(stored, OWNER, bytes, sizeof(bytes), 0, &size, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	const struct slice start = {bytes, size};
	return object_is_plain_manifest(start) || slice_starts_with(start, "{\"version\":3}\n")
		       ? fn(arg, OWNER, 0)
		       : 0;
}

static int note_found(void *arg, const char *, uint64_t)
{
	*(bool *)arg = true;
	return 0;
}

/* Visits all objects but the manifests. */
static int visit_contents(struct block_store *stored, block_store_list_fn *fn, void *arg,
			  struct reterr *err)
{
	static const char *const prefixes[] = {BLOCK_KEY_KEYS, BLOCK_KEY_RECORDS, BLOCK_KEY_PROBES,
					       BLOCK_KEY_INDEXES, BLOCK_KEY_SEGMENTS};
	bool has_owner = false;

	int r = block_store_list(stored, OWNER, "", note_found, &has_owner, err);
	if (r == 0 && has_owner)
		r = visit_owner(stored, fn, arg, err);
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(prefixes); i++)
		r = block_store_list(stored, prefixes[i], "", fn, arg, err);
	return r;
}

/* ---- Counting ---- */

struct counting {
	const struct destroy *destroy;
	struct destroy_census census;
};

static int count_object(void *arg, const char *, uint64_t size)
{
	struct counting *counting = arg;

	counting->census.objects++;
	counting->census.bytes += size;
	counting->destroy->progress(1);
	return 0;
}

int destroy_count(const struct destroy *destroy, struct block_store *stored,
		  struct destroy_census *ret, struct reterr *err)
{
	struct counting counting = {.destroy = destroy};

	int r = block_store_list(stored, BLOCK_KEY_MANIFESTS, "", count_object, &counting, err);
	if (r == 0)
		r = visit_contents(stored, count_object, &counting, err);
	if (r == 0)
		*ret = counting.census;
	return r;
}

/* ---- Deleting ---- */

struct sweep {
	const struct destroy *destroy;
	struct block_store *stored;
	char tombstone[BLOCK_KEY_MAX + 1];
	struct reterr failure; /* of a deletion; a listing would overwrite it */
	uint64_t deleted;      /* in this pass */

	size_t count, capacity, requests; /* of the batch */
	const char *keys[BATCH_MAX];
	char texts[BATCH_MAX][BLOCK_KEY_MAX + 1];
};

/* Once the tombstone is gone, the objects here may be those of a new filesystem. */
static int check_tombstone(const struct destroy *destroy, struct block_store *stored,
			   struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	CLEANUP(manifest_done) struct manifest found = {};
	struct hash hash;

	int r = manifest_get(stored, destroy->n, err, &found, &hash, nullptr);
	if (r == -ENOENT || (r == 0 && !hash_equal(&hash, &destroy->bucket.hash)))
		return reterr_set(err, -ESTALE, "another process has removed %s",
				  block_key_of_manifest(destroy->n, key));
	return r;
}

static int delete_share(void *arg, size_t index, struct reterr *err)
{
	const struct sweep *sweep = arg;
	const size_t from = sweep->count * index / sweep->requests;
	const size_t to = sweep->count * (index + 1) / sweep->requests;

	return block_store_delete_all(sweep->stored, sweep->keys + from, to - from, err);
}

static int delete_batch(struct sweep *sweep)
{
	const size_t useful = 1 + sweep->count / REQUEST_KEYS_MIN;
	const size_t width = sweep->capacity / REQUEST_KEYS_MAX;
	struct reterr why = {};

	if (sweep->count == 0)
		return 0;
	sweep->requests = useful < width ? useful : width;
	int r = check_tombstone(sweep->destroy, sweep->stored, &why);
	if (r == 0)
		r = block_wave(sweep->requests, delete_share, sweep, &why);
	if (r < 0)
		return reterr_set(&sweep->failure, r, "%s", why.text);
	sweep->destroy->progress(sweep->count);
	sweep->deleted += sweep->count;
	sweep->count = 0;
	return 0;
}

static int add_object(void *arg, const char *key, uint64_t)
{
	struct sweep *sweep = arg;

	if (strcmp(key, sweep->tombstone) == 0)
		return 0;
	(void)snprintf(sweep->texts[sweep->count], sizeof(sweep->texts[0]), "%s", key);
	sweep->keys[sweep->count] = sweep->texts[sweep->count];
	return ++sweep->count < sweep->capacity ? 0 : delete_batch(sweep);
}

/* No manifest outlives a block that it lists, so not even an earlier state can be read in part. */
static int run_pass(struct sweep *sweep, struct reterr *err)
{
	sweep->deleted = 0;
	int r = block_store_list(sweep->stored, BLOCK_KEY_MANIFESTS, "", add_object, sweep, err);
	if (r == 0)
		r = delete_batch(sweep);
	if (r == 0)
		r = visit_contents(sweep->stored, add_object, sweep, err);
	if (r == 0)
		r = delete_batch(sweep);
	return sweep->failure.code ? reterr_set(err, sweep->failure.code, "%s", sweep->failure.text)
				   : r;
}

/* A writer uploads until it finds itself fenced, so only a pass that finds nothing is the last. */
static int run_passes(struct sweep *sweep, struct reterr *err)
{
	for (unsigned i = 0; i < PASSES_MAX; i++) {
		const int r = run_pass(sweep, err);
		if (r < 0 || sweep->deleted == 0)
			return r;
	}
	return reterr_set(
		err, -EBUSY,
		"objects keep appearing: a mount still uploads, or the server ignores deletions");
}

int destroy_sweep(const struct destroy *destroy, struct block_store *stored, struct reterr *err)
{
	struct sweep *sweep = calloc(1, sizeof(*sweep));
	if (!sweep)
		return reterr_set(err, -ENOMEM, "out of memory");
	sweep->destroy = destroy;
	sweep->stored = stored;
	sweep->capacity = block_wave_width(stored) > 1 ? BATCH_MAX : REQUEST_KEYS_MAX;
	(void)block_key_of_manifest(destroy->n, sweep->tombstone);
	const int r = run_passes(sweep, err);
	free(sweep);
	return r;
}

int destroy_unmark(const struct destroy *destroy, struct block_store *stored, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];

	const int r = check_tombstone(destroy, stored, err);
	return r < 0 ? r : block_store_delete(stored, block_key_of_manifest(destroy->n, key), err);
}
