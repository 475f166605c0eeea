/*
 * Uploads and compares carried deltas, and has the wrapper that serves them to readers.
 *
 * The wrapper sends no request of its own. It keeps the deltas of the newest manifest that was read
 * through it, adds their keys to listings, and answers for those that the store below lacks.
 */
#include "cloud/manifest/carried.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/lock.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/encoding/object.h"
#include "cloud/manifest/chain.h"

/* ---- Uploading and comparing ---- */

/* -ENOENT; -EEXIST the object has other bytes. */
static int compare(struct block_store *store, const struct manifest_delta *delta,
		   struct reterr *err)
{
	const struct hash hash = hash_of(delta->bytes, manifest_delta_size(delta));
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	int r = block_store_head(store, block_key_format(&delta->key, key), &head, err);
	if (r < 0 || hash_equal(&head.hash, &hash))
		return r;
	return reterr_set(err, -EEXIST, "%s differs", key);
}

int carried_put(struct block_store *store, const struct manifest_delta *delta, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];

	int r = block_store_put(store, block_key_format(&delta->key, key), delta->bytes,
				manifest_delta_size(delta), delta->first_frame, err);
	if (r != -EEXIST)
		return r < 0 ? r : 1;
	r = compare(store, delta, err);
	return r == -ENOENT ? -EAGAIN : r; /* deleted again meanwhile */
}

static int compare_if_there(struct block_store *store, const struct manifest_delta *delta,
			    struct reterr *err)
{
	int r = compare(store, delta, err);
	return r == -ENOENT ? 0 : r;
}

typedef int delta_fn(struct block_store *store, const struct manifest_delta *delta,
		     struct reterr *err);

static int for_each(struct block_store *store, const struct manifest *head, delta_fn *fn,
		    struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {};
	struct reterr why = {};
	struct hash hash;

	if (!head->policy.synchronous)
		return 0;
	int r = manifest_get(store, head->n, &why, &manifest, &hash, nullptr);
	for (size_t i = 0; r >= 0 && i < manifest.carried_count; i++)
		r = fn(store, &manifest.carried[i], &why);
	if (r == -EEXIST)
		return reterr_set(err, -EBADMSG,
				  "%s from its copy in manifest %" PRIu64
				  ": it is corrupt, or two owners wrote to this bucket",
				  why.text, head->n);
	return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
}

int carried_put_all(struct block_store *store, const struct manifest *head, struct reterr *err)
{
	return for_each(store, head, carried_put, err);
}

int carried_compare(struct block_store *store, const struct manifest *head, struct reterr *err)
{
	return for_each(store, head, compare_if_there, err);
}

int carried_refresh(struct block_store *store, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest manifest = {};
	struct reterr why = {};
	struct hash hash;
	uint64_t n;

	int r = manifest_find_newest(store, &why, &n);
	if (r == 0)
		r = manifest_get(store, n, &why, &manifest, &hash, nullptr);
	if (r == -ENOENT || r == -EBADMSG)
		return 0;
	return r < 0 ? reterr_set(err, r, "%s", why.text) : manifest.policy.synchronous;
}

/* ---- The wrapper ---- */

struct carried_store {
	struct block_wrapper wrapper;
	struct mutex lock;      /* guards NEWEST; a leaf */
	struct manifest newest; /* only N and the deltas are used */
};

/* CALL has read or written manifest N. A writer knows the newest one, also of an emptied remote. */
static int note_manifest(struct carried_store *store, const struct block_call *call, uint64_t n,
			 struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest seen = {};
	const bool read = call->method == BLOCK_GET;
	const struct slice text = {call->target, read ? (size_t)call->ret_head->size : 0};

	/* The caller reports an invalid one. */
	if (object_carries_deltas(text) && manifest_parse(text, &seen, nullptr) == -ENOMEM)
		return reterr_set(err, -ENOMEM, "out of memory for %s", call->key);
	seen.n = n;
	mutex_lock(&store->lock);
	if (!read || n >= store->newest.n) {
		const struct manifest old = store->newest;
		store->newest = seen;
		seen = old;
	}
	mutex_unlock(&store->lock);
	return 0;
}

static int answer(const struct manifest_delta *delta, const struct block_call *call,
		  struct reterr *err)
{
	const size_t size = manifest_delta_size(delta);

	if (call->method == BLOCK_GET_RANGE) {
		const size_t from = call->offset < size ? (size_t)call->offset : size;
		*call->ret_size = size - from < call->size ? size - from : call->size;
		if (*call->ret_size > 0)
			memcpy(call->target, delta->bytes + from, *call->ret_size);
		return 0;
	}
	if (call->method == BLOCK_GET && size > call->size)
		return reterr_set(err, -EFBIG, "%s is larger than expected", call->key);
	if (call->method == BLOCK_GET)
		memcpy(call->target, delta->bytes, size);
	*call->ret_head = (struct block_head){.size = size,
					      .first_frame = delta->first_frame,
					      .hash = hash_of(delta->bytes, size),
					      .recorded = true};
	return 0;
}

/* Answers a read that the store below has refused with -ENOENT. */
static int stand_in(struct carried_store *store, const struct block_call *call, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	int r = -ENOENT;

	mutex_lock(&store->lock);
	for (size_t i = 0; i < store->newest.carried_count; i++) {
		const struct manifest_delta *delta = &store->newest.carried[i];
		if (strcmp(block_key_format(&delta->key, key), call->key) == 0)
			r = answer(delta, call, err);
	}
	mutex_unlock(&store->lock);
	if (r == 0 && err)
		*err = (struct reterr){};
	return r;
}

/* The carried keys that belong into a listing, in its order. */
struct merge {
	const struct block_call *call;
	size_t next, count;
	char keys[MANIFEST_CARRIED_MAX][BLOCK_KEY_MAX + 1];
	uint64_t sizes[MANIFEST_CARRIED_MAX];
};

/* Emits the carried keys before ENTRY, then ENTRY. nullptr stands for the end of the listing. */
static int emit(void *arg, const struct block_entry *entry)
{
	struct merge *m = arg;

	for (; m->next < m->count; m->next++) {
		const struct block_entry carried = {.key = m->keys[m->next],
						    .size = m->sizes[m->next]};
		const int order = entry ? strcmp(carried.key, entry->key) : -1;
		if (order > 0)
			break;
		int r = order < 0 ? m->call->fn(m->call->arg, &carried) : 0;
		if (r < 0)
			return r;
	}
	return entry ? m->call->fn(m->call->arg, entry) : 0;
}

static int list(struct carried_store *store, const struct block_call *call, struct reterr *err)
{
	struct merge m = {.call = call};

	mutex_lock(&store->lock);
	for (size_t i = 0; i < store->newest.carried_count; i++) {
		const struct manifest_delta *delta = &store->newest.carried[i];
		const char *key = block_key_format(&delta->key, m.keys[m.count]);
		if (strncmp(key, call->key, strlen(call->key)) == 0 && strcmp(key, call->after) > 0)
			m.sizes[m.count++] = manifest_delta_size(delta);
	}
	mutex_unlock(&store->lock);
	int r = block_list_entries(store->wrapper.below, call->key, call->after, emit, &m, err);
	return r < 0 ? r : emit(&m, nullptr);
}

static int carried_around(struct block_wrapper *wrapper, struct block_call *call,
			  struct reterr *err)
{
	struct carried_store *store = (struct carried_store *)wrapper;
	const enum block_method method = call->method;
	struct block_key key;

	if (method == BLOCK_LIST)
		return list(store, call, err);
	int r = block_wrapper_pass(wrapper, call, err);
	if (r == -ENOENT &&
	    (method == BLOCK_GET || method == BLOCK_GET_RANGE || method == BLOCK_HEAD))
		return stand_in(store, call, err);
	if (r == 0 && (method == BLOCK_GET || method == BLOCK_PUT) &&
	    block_key_parse(call->key, &key) == 0 && key.kind == BLOCK_KEY_ROOT)
		return note_manifest(store, call, key.position, err);
	return r;
}

static void carried_done(struct block_wrapper *wrapper)
{
	struct carried_store *store = (struct carried_store *)wrapper;

	manifest_done(&store->newest);
	mutex_done(&store->lock);
}

int block_store_carried_new(struct block_store *below, struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = carried_around,
						     .done = carried_done};

	struct carried_store *store = block_wrapper_new(sizeof(*store), &ops, below);
	if (!store)
		return -ENOMEM;
	mutex_init(&store->lock, "cloud.carried");
	*ret = &store->wrapper.base;
	return 0;
}
