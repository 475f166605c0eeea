/*
 * Drives the uploader's plan without threads: one step at a time, by seed, on a clock that is a
 * number. A writer is one run of the program; what survives it is its source and the remote.
 *
 * What runs while allocations are made to fail uses invariant(): check itself allocates.
 */
#ifndef PROTOFS_TESTS_UNIT_CLOUD_UPLOAD_UPLOAD_DRIVER_H
#define PROTOFS_TESTS_UNIT_CLOUD_UPLOAD_UPLOAD_DRIVER_H

#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/plan/plan.h"
#include "tests/lib/faulty_store.h"
#include "tests/lib/model/source_model.h"

constexpr int BLOCK = 65536;
constexpr int INTERVAL_MS = 5000;
constexpr int KEEP_MS = 120000;
constexpr int WATCHED_MAX = 16384;

[[maybe_unused]] static uint64_t now_ms;
/* Writers have durability=cloud, so their manifests carry small deltas. */
[[maybe_unused]] static bool synchronous;

static inline uint64_t next_random(uint64_t *state)
{
	uint64_t x = *state += 0x9e3779b97f4a7c15;
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
	x = (x ^ x >> 27) * 0x94d049bb133111eb;
	return x ^ x >> 31;
}

/* ---- A remote that notices everything --------------------------------------------------------- */

struct watched {
	char key[BLOCK_KEY_MAX + 1];
	struct hash hash;
	unsigned puts;   /* that stored it */
	uint64_t put_ms; /* the last one */
};

struct watch_store {
	struct block_store base;
	struct block_store *below;
	struct watched *keys;
	size_t count;
	uint64_t requests, bytes, deletes;
	unsigned put_again; /* puts of a key that was stored before, whatever they answered */
	uint64_t put_largest;
	bool refuse_deletes;
	const char *full; /* puts of keys with this prefix find no space, until a delete */
};

static struct watched *watched_of(struct watch_store *w, const char *key)
{
	for (size_t i = w->count; i > 0; i--)
		if (strcmp(w->keys[i - 1].key, key) == 0)
			return &w->keys[i - 1];
	return nullptr;
}

static int watch_put(struct block_store *base, const char *key, const void *data, size_t size,
		     uint64_t first_frame, struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	struct watched *known = watched_of(w, key);
	struct hash hash = hash_of(data, size);
	w->requests++;
	w->put_again += known != nullptr;
	if (size > w->put_largest)
		w->put_largest = size;
	if (w->full && strncmp(key, w->full, strlen(w->full)) == 0)
		return reterr_set(err, -ENOSPC, "the quota is exceeded");
	int r = block_store_put(w->below, key, data, size, first_frame, err);
	if (r < 0)
		return r;
	w->bytes += size;
	if (!known) {
		invariant(w->count < WATCHED_MAX);
		known = &w->keys[w->count++];
		(void)snprintf(known->key, sizeof(known->key), "%s", key);
		known->hash = hash;
		known->puts = 0;
	}
	/* Never two contents under one key, even if it was deleted in between. */
	invariant(hash_equal(&known->hash, &hash));
	known->puts++;
	known->put_ms = now_ms;
	return 0;
}

static int watch_replace(struct block_store *base, const char *key, const void *data, size_t size,
			 struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	return block_store_replace(w->below, key, data, size, err);
}

static int watch_get(struct block_store *base, const char *key, void *data, size_t size_max,
		     struct block_head *ret, struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	return block_store_get(w->below, key, data, size_max, ret, err);
}

static int watch_get_range(struct block_store *base, const char *key, void *data, size_t size,
			   uint64_t offset, size_t *ret, struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	return block_store_get_range(w->below, key, data, size, offset, ret, err);
}

static int watch_head(struct block_store *base, const char *key, struct block_head *ret,
		      struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	int r = block_store_head(w->below, key, ret, err);
	const struct watched *known = watched_of(w, key);
	if (r == 0 && known)
		ret->modified_ns = known->put_ms * 1000000; /* the remote has the same clock */
	return r;
}

static int watch_list(struct block_store *base, const char *prefix, const char *after,
		      block_store_list_fn *fn, void *arg, struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	return block_store_list(w->below, prefix, after, fn, arg, err);
}

static int watch_delete(struct block_store *base, const char *key, struct reterr *err)
{
	struct watch_store *w = (struct watch_store *)base;
	w->requests++;
	w->deletes++;
	if (w->refuse_deletes)
		return reterr_set(err, -EACCES, "it is not allowed");
	w->full = nullptr;
	return block_store_delete(w->below, key, err);
}

static void watch_status(struct block_store *base, struct block_store_status *ret)
{
	block_store_status(((struct watch_store *)base)->below, ret);
}

static void watch_stop(struct block_store *base)
{
	block_store_stop(((struct watch_store *)base)->below);
}

static void watch_free(struct block_store *base)
{
	struct watch_store *w = (struct watch_store *)base;
	block_store_free(w->below);
	free(w->keys);
	free(w);
}

static const struct block_store_ops watch_ops = {
	.name = "watch",
	.put = watch_put,
	.replace = watch_replace,
	.get = watch_get,
	.get_range = watch_get_range,
	.head = watch_head,
	.list = watch_list,
	.delete = watch_delete,
	.status = watch_status,
	.stop = watch_stop,
	.free = watch_free,
};

static inline struct watch_store *watch_new(void)
{
	struct watch_store *w = calloc(1, sizeof(*w));
	ck_assert_ptr_nonnull(w);
	w->base.ops = &watch_ops;
	w->keys = calloc(WATCHED_MAX, sizeof(*w->keys));
	ck_assert_ptr_nonnull(w->keys);
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &w->below), 0);
	return w;
}

/* By SEED the remote is plain, compressed, or also encrypted. The watch sees the plaintext. */
static inline struct watch_store *watch_new_by_seed(uint64_t seed)
{
	const struct codec_options codec = {.compress = seed % 3 > 0, .encrypt = seed % 3 > 1};
	struct watch_store *w = watch_new();
	ck_assert_int_eq(block_store_codec_new(w->below, &codec, &w->below), 0);
	if (synchronous)
		ck_assert_int_eq(block_store_carried_new(w->below, &w->below), 0);
	return w;
}

/* ---- A writer ------------------------------------------------------------------------------- */

struct writer {
	struct source_model *source;
	struct block_store *net; /* its connection to the remote; borrowed */
	struct uuid store;
	struct upload_plan *plan;
	struct upload_io io;
	bool busy; /* in a step */
	/* What was confirmed to it as being in the remote. */
	uint64_t confirmed[4096];
	struct hash confirmed_hash[4096];
	size_t confirmed_count;
	uint64_t confirmed_root;
};

static inline int load_one(void *arg, const void *record, size_t size)
{
	struct reterr err = {};
	int r = upload_plan_load(arg, (struct slice){.data = record, .size = size}, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	return r;
}

/* OPTIONS identifies the writer; the common options are filled in here. */
static inline void writer_start_with(struct writer *w, struct source_model *source,
				     struct block_store *net, struct upload_plan_options options)
{
	struct block_store_status status;
	*w = (struct writer){.source = source, .net = net, .store = options.store};
	block_store_status(net, &status);
	options.host = "test";
	options.interval_ms = INTERVAL_MS;
	options.keep_ms = KEEP_MS;
	options.conditional = status.conditional;
	if (synchronous)
		options.carry = options.policy.synchronous = true;
	w->plan = calloc(1, sizeof(*w->plan));
	ck_assert_ptr_nonnull(w->plan);
	ck_assert_int_eq(upload_plan_init(w->plan, &options), 0);
	ck_assert_int_eq(
		source->source.ops->journal_load(&source->source, load_one, w->plan, nullptr), 0);
	ck_assert_int_eq(upload_plan_loaded(w->plan, nullptr), 0);
	w->io = (struct upload_io){
		.source = &source->source, .store = net, .block_size = options.block_size};
}

static inline void writer_start_as(struct writer *w, struct source_model *source,
				   struct block_store *net, struct uuid store, uint64_t session,
				   bool take_over, uint64_t block_size)
{
	writer_start_with(w, source, net,
			  (struct upload_plan_options){.store = store,
						       .block_size = block_size,
						       .session = session,
						       .take_over = take_over});
}

static inline void writer_start(struct writer *w, struct source_model *source,
				struct block_store *net, struct uuid store, uint64_t session,
				bool take_over)
{
	writer_start_as(w, source, net, store, session, take_over, BLOCK);
}

/* As a kill -9: only the source and the remote stay. */
static inline void writer_kill(struct writer *w)
{
	upload_plan_done(w->plan);
	free(w->plan);
	upload_io_done(&w->io);
	w->plan = nullptr;
}

/* A client has committed. */
static inline void writer_commit(struct writer *w)
{
	if (synchronous)
		(void)upload_plan_want(w->plan, now_ms);
	else
		upload_plan_changed(w->plan, now_ms);
}

static inline bool writer_fenced(const struct writer *w)
{
	return w->plan->backoff.state == UPLOADER_FENCED;
}

static inline void note_confirmed(struct writer *w)
{
	const struct upload_chain *chain = &w->plan->chain;
	if (!uuid_equal(&chain->owner, &w->store) ||
	    (w->confirmed_count > 0 && w->confirmed[w->confirmed_count - 1] == chain->n))
		return;
	invariant(w->confirmed_count < ARRAY_SIZE(w->confirmed));
	w->confirmed[w->confirmed_count] = chain->n;
	w->confirmed_hash[w->confirmed_count++] = chain->hash;
	w->confirmed_root = chain->root.seq;
}

/* One step; transfers and serial ones in an order of chance. False: there is nothing to do. */
static inline bool writer_step(struct writer *w, uint64_t *random)
{
	struct upload_step step;
	struct upload_result result;
	bool transfers_first = next_random(random) & 1;
	invariant(!w->busy);
	bool found = transfers_first ? upload_plan_transfer(w->plan, now_ms, &step)
				     : upload_plan_serial(w->plan, now_ms, &step);
	if (!found)
		found = transfers_first ? upload_plan_serial(w->plan, now_ms, &step)
					: upload_plan_transfer(w->plan, now_ms, &step);
	if (!found)
		return false;
	w->busy = true;
	upload_exec(&w->io, w->plan, &step, &result);
	w->busy = false;
	upload_plan_done_step(w->plan, now_ms, &step, &result);
	if (step.kind == UPLOAD_MANIFEST && result.r == 0)
		note_confirmed(w);
	return true;
}

/* Until there is nothing more to do, time passing; the writer's faults must be over. */
static inline void writer_settle(struct writer *w, uint64_t *random)
{
	for (unsigned rounds = 0; rounds < 200; rounds++) {
		for (unsigned steps = 0; writer_step(w, random); steps++)
			ck_assert_msg(steps < 20000, "it never ends");
		if (writer_fenced(w) ||
		    (!upload_dirty(w->plan) && w->plan->phase >= PHASE_CLAIM &&
		     w->plan->draft.state < DRAFT_PRINTED && !w->plan->source.changed))
			return;
		now_ms += INTERVAL_MS;
	}
	ck_abort_msg("it does not come to rest: %s", w->plan->backoff.error.text);
}

/* ---- What the remote must hold ---------------------------------------------------------------- */

/* The deltas that manifest N carries were uploaded as objects too. Returns their number. */
static inline size_t check_carried(struct watch_store *remote, uint64_t n)
{
	char key[BLOCK_KEY_MAX + 1];
	struct manifest manifest;
	struct hash hash;
	ck_assert_int_eq(manifest_get(&remote->base, n, nullptr, &manifest, &hash, nullptr), 0);
	const size_t count = manifest.carried_count;
	for (size_t i = 0; i < count; i++)
		ck_assert_ptr_nonnull(
			watched_of(remote, block_key_format(&manifest.carried[i].key, key)));
	manifest_done(&manifest);
	return count;
}

struct assembly {
	struct uuid uuid;
	uint8_t *data;
	uint64_t length;
	struct block_store *store;
	uint64_t objects;
	uint64_t deltas_to; /* end of the last delta */
	unsigned overlaps;  /* deltas that begin before the one before ends */
};

static inline int assemble_one(void *arg, const char *text, uint64_t size)
{
	struct assembly *a = arg;
	struct block_key key;
	ck_assert_int_eq(block_key_parse(text, &key), 0);
	uint64_t from = key.position + (key.kind == BLOCK_KEY_DELTA ? key.from : 0);
	a->objects++;
	if (key.kind == BLOCK_KEY_DELTA) {
		a->overlaps += from < a->deltas_to;
		a->deltas_to = from + size;
	}
	if (from > a->length || from + size <= a->length)
		return 0;
	/* Sanitizers check each byte of a buffer, so keep it small. */
	a->data = realloc(a->data, from + size);
	ck_assert_ptr_nonnull(a->data);
	size_t got = 0;
	uint8_t *bytes = malloc(size);
	ck_assert_int_eq(block_store_get_range(a->store, text, bytes, size, 0, &got, nullptr), 0);
	ck_assert_uint_eq(got, size);
	/* Where two cover the same bytes they are equal. */
	ck_assert_msg(memcmp(a->data + from, bytes, a->length - from) == 0, "%s differs", text);
	memcpy(a->data + from, bytes, size);
	free(bytes);
	a->length = from + size;
	return 0;
}

/* Concatenates a segment's objects by offset, as a restore without protofs would. */
static inline struct assembly assemble(struct block_store *store, const struct uuid *uuid)
{
	char text[UUID_TEXT_LENGTH + 1], prefix[64];
	struct assembly a = {.uuid = *uuid, .data = malloc(1), .store = store};
	(void)snprintf(prefix, sizeof(prefix), "wal/%s/", uuid_format(uuid, text));
	ck_assert_int_eq(block_store_list(store, prefix, "", assemble_one, &a, nullptr), 0);
	return a;
}

/* Bytes [0, LENGTH) of the segment in the remote are those of the model. */
static inline void check_bytes(struct block_store *store, const struct source_model *model,
			       const struct uuid *uuid, uint64_t length)
{
	const struct source_model_segment *s = source_model_find(model, uuid);
	ck_assert_ptr_nonnull(s);
	struct assembly a = assemble(store, uuid);
	uint8_t *wanted = malloc(length + 1);
	ck_assert_msg(a.length >= length, "%llu of %llu bytes", (unsigned long long)a.length,
		      (unsigned long long)length);
	source_model_bytes(model, s->info.number, wanted, length, 0);
	ck_assert(memcmp(a.data, wanted, length) == 0);
	free(wanted);
	free(a.data);
}

#endif
