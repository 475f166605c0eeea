/*
 * The wrapper that compresses and encrypts. Above it are plaintext bytes, sizes and checksums;
 * below it are stored bytes, so ETags and the checksum in the metadata reveal nothing.
 *
 * A remote is ADMITTED once one of its headers has been verified, or no manifest contradicts the
 * options. Until then nothing is written or deleted, and no object is called corrupt, since a repair
 * would delete it.
 */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/lock.h"
#include "base/model/errors.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wave.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/encoding/cipher.h"
#include "cloud/encoding/object.h"
#include "cloud/encoding/range_guess.h"
#include "net/crypto_error.h"

constexpr int HEADERS_MAX = 256; /* 2.3 KiB each */
constexpr int IDLE_MAX = 4;
constexpr int IDLE_BUFFER_MAX = 8 << 20;
constexpr int PROBES_MAX = 16; /* damaged manifests that are skipped to find the format */
constexpr int ATTEMPTS =
	2; /* a mismatch may come from the transfer, or from a stale cached header */

/* What one call works with. A few are kept, since fresh memory costs more than the cipher. */
struct workspace {
	struct object_coder *coder;
	uint8_t *buffer;
	size_t capacity;
};

struct cached_header {
	char key[BLOCK_KEY_MAX + 1]; /* "": unused */
	struct object_header header;
};

struct codec_store {
	struct block_wrapper wrapper;
	struct codec_options options;
	atomic_bool admitted;

	struct mutex lock; /* of all below; a leaf */
	struct workspace idle[IDLE_MAX];
	size_t idle_count;
	struct cached_header headers[HEADERS_MAX]; /* direct-mapped by the key's hash */
	struct range_guesser guesser;
};

static int cannot_code(int r, const char *key, struct reterr *err)
{
	return reterr_set(err, r, "cannot encode or decode %s: %s", key, crypto_strerror(r));
}

/* ---- Workspaces ---- */

static void workspace_done(struct workspace *work)
{
	object_coder_free(work->coder);
	free(work->buffer);
}

static int workspace_take(struct codec_store *store, struct workspace *ret)
{
	*ret = (struct workspace){};
	mutex_lock(&store->lock);
	if (store->idle_count > 0)
		*ret = store->idle[--store->idle_count];
	mutex_unlock(&store->lock);
	return ret->coder ? 0 : object_coder_new(&store->options, &ret->coder);
}

static void workspace_return(struct codec_store *store, struct workspace *work)
{
	mutex_lock(&store->lock);
	const bool kept = store->idle_count < IDLE_MAX && work->capacity <= IDLE_BUFFER_MAX;
	if (kept)
		store->idle[store->idle_count++] = *work;
	mutex_unlock(&store->lock);
	if (!kept)
		workspace_done(work);
}

/* The buffer's contents are lost. */
static bool workspace_reserve(struct workspace *work, size_t size)
{
	if (size > work->capacity) {
		free(work->buffer);
		work->buffer = malloc(size);
		work->capacity = work->buffer ? size : 0;
	}
	return work->buffer != nullptr;
}

/* ---- Headers ---- */

static struct cached_header *slot_of(struct codec_store *store, const char *key)
{
	return &store->headers[hash64_of(key, strlen(key)) % HEADERS_MAX];
}

/* The object may have been replaced since. Its chunks then fail verification. */
static bool recall(struct codec_store *store, const char *key, struct object_header *ret)
{
	const struct cached_header *slot = slot_of(store, key);
	mutex_lock(&store->lock);
	const bool found = strcmp(slot->key, key) == 0;
	if (found)
		*ret = slot->header;
	mutex_unlock(&store->lock);
	return found;
}

static int open_header(struct codec_store *store, struct workspace *work, const char *key,
		       struct slice start, struct reterr *err, struct object_header *ret)
{
	struct cached_header *slot = slot_of(store, key);
	int r = object_open(work->coder, key, start, err, ret);
	if (r < 0)
		return r;
	/* A key record can precede the first manifest, which another filesystem may then put. */
	if (strncmp(key, BLOCK_KEY_RECORDS, strlen(BLOCK_KEY_RECORDS)) != 0)
		atomic_store(&store->admitted, true);
	mutex_lock(&store->lock);
	(void)snprintf(slot->key, sizeof(slot->key), "%s", key);
	slot->header = *ret;
	mutex_unlock(&store->lock);
	return 0;
}

static int fetch_header(struct codec_store *store, struct workspace *work, const char *key,
			struct reterr *err, struct object_header *ret)
{
	uint8_t start[OBJECT_START_SIZE];
	int r = -EBADMSG;
	for (unsigned i = 0; i < ATTEMPTS && r == -EBADMSG; i++) {
		size_t got = 0;
		r = block_store_get_range(store->wrapper.below, key, start, sizeof(start), 0, &got,
					  err);
		if (r == 0)
			r = open_header(store, work, key,
					(struct slice){.data = start, .size = got}, err, ret);
	}
	return r;
}

/* ---- The remote's format ---- */

struct oldest {
	size_t count;
	char keys[PROBES_MAX][BLOCK_KEY_MAX + 1];
};

static int note_manifest(void *arg, const struct block_object *manifest)
{
	struct oldest *oldest = arg;
	(void)block_key_format(&manifest->key, oldest->keys[oldest->count++]);
	return oldest->count < PROBES_MAX ? 0 : -ERANGE;
}

static int list_oldest(struct block_store *store, struct reterr *err, struct oldest *ret)
{
	ret->count = 0;
	int r = block_list_manifests(store, "", note_manifest, ret, err);
	return ret->count == PROBES_MAX ? 0 : r;
}

int codec_probe(struct block_store *store, struct reterr *err, struct codec_format *ret)
{
	uint8_t start[OBJECT_PREFIX_SIZE];
	struct oldest oldest;

	int r = list_oldest(store, err, &oldest);
	for (size_t i = 0; r == 0 && i < oldest.count; i++) {
		struct reterr why = {};
		size_t got = 0;
		r = block_store_get_range(store, oldest.keys[i], start, sizeof(start), 0, &got,
					  &why);
		if (r == 0)
			r = object_format((struct slice){.data = start, .size = got}, ret);
		if (r == 0)
			return 0;
		if (r == -ERR_DESTROYED)
			return object_refuse_tombstone(err);
		if (r != -EBADMSG && r != -ENOENT)
			return reterr_set(
				err, r, "%s",
				why.code ? why.text
					 : "the bucket has an unknown format: use a newer protofs");
		r = 0;
	}
	return r < 0 ? r : reterr_set(err, -ENOENT, "there is no manifest");
}

static bool is_compressed(const struct object_header *header)
{
	return header->offsets[header->count] - header->offsets[0] <
	       header->size + (uint64_t)header->count * CIPHER_TAG_SIZE;
}

int codec_probe_compression(struct block_store *store, const struct codec_options *options,
			    struct reterr *err)
{
	uint8_t bytes[OBJECT_START_SIZE];
	struct object_header header;
	struct object_coder *coder;
	struct oldest oldest;

	int r = object_coder_new(options, &coder);
	if (r < 0)
		return cannot_code(r, "a manifest", err);
	r = list_oldest(store, err, &oldest);
	for (size_t i = 0; r == 0 && i < oldest.count; i++) {
		struct slice start = {.data = bytes};
		r = block_store_get_range(store, oldest.keys[i], bytes, sizeof(bytes), 0,
					  &start.size, err);
		if (r == 0)
			r = object_open(coder, oldest.keys[i], start, nullptr, &header) == 0 &&
			    is_compressed(&header);
		else if (r == -ENOENT)
			r = 0;
	}
	object_coder_free(coder);
	return r;
}

/* Sets ERR only on failure. */
static int admit(struct codec_store *store, struct workspace *work, struct reterr *err)
{
	struct object_header header;
	struct reterr why = {};
	struct oldest oldest;

	if (atomic_load(&store->admitted))
		return 0;
	int r = list_oldest(store->wrapper.below, &why, &oldest);
	for (size_t i = 0; r == 0 && i < oldest.count && !atomic_load(&store->admitted); i++) {
		r = fetch_header(store, work, oldest.keys[i], &why, &header);
		if (r == -EBADMSG || r == -ENOENT)
			r = 0;
	}
	if (r == 0)
		atomic_store(&store->admitted, true);
	else if (err)
		*err = why;
	return r;
}

/* Returns R, unless it is -EBADMSG and the true cause is the remote's format. */
static int blame(struct codec_store *store, struct workspace *work, int r, struct reterr *err)
{
	const int refused = r == -EBADMSG ? admit(store, work, err) : 0;
	return refused < 0 ? refused : r;
}

/* ---- The methods ---- */

static int encode(struct codec_store *store, struct workspace *work, const struct block_call *call,
		  struct reterr *err)
{
	const struct slice plain = {.data = call->source, .size = call->size};
	struct block_call stored = *call;

	if (call->size > BLOCK_STORE_SIZE_MAX)
		return reterr_set(err, -EFBIG, "%s: %zu bytes exceed the maximum block size",
				  call->key, call->size);
	int r = admit(store, work, err);
	if (r < 0)
		return r;
	if (!workspace_reserve(work, object_bound(call->size)))
		return cannot_code(-ENOMEM, call->key, err);
	r = object_encode(work->coder, call->key, plain, call->first_frame, nullptr, work->buffer,
			  &stored.size);
	if (r < 0)
		return cannot_code(r, call->key, err);
	stored.source = work->buffer;
	stored.first_frame = BLOCK_NO_FRAME;
	return block_wrapper_pass(&store->wrapper, &stored, err);
}

/* Turns the head of the stored object into that of its plaintext. */
static void describe(const struct object_header *header, struct block_head *head)
{
	head->size = header->size;
	head->first_frame = header->first_frame;
	head->hash = header->hash;
	head->recorded = true;
}

static int get(struct codec_store *store, struct workspace *work, const struct block_call *call,
	       struct reterr *err)
{
	const size_t room =
		object_bound(call->size < BLOCK_STORE_SIZE_MAX ? call->size : BLOCK_STORE_SIZE_MAX);
	struct object_header header;
	struct block_head head;

	if (!workspace_reserve(work, room))
		return cannot_code(-ENOMEM, call->key, err);
	int r = block_store_get(store->wrapper.below, call->key, work->buffer, room, &head, err);
	const bool too_long = r == -EFBIG;
	if (too_long)
		r = fetch_header(store, work, call->key, err, &header);
	else if (r == 0)
		r = open_header(store, work, call->key,
				(struct slice){.data = work->buffer, .size = (size_t)head.size},
				err, &header);
	if (r < 0)
		return r;
	if (header.size > call->size)
		return reterr_set(err, -EFBIG, "%s is larger than expected", call->key);
	if (too_long)
		return reterr_set(err, -EBADMSG, "%s is corrupt: it is longer than its header says",
				  call->key);
	r = object_decode(work->coder, call->key, &header, work->buffer, (size_t)head.size,
			  call->target, err);
	if (r < 0)
		return r;
	describe(&header, &head);
	*call->ret_head = head;
	return 0;
}

/* A read of a range of the plaintext. */
struct range_read {
	struct codec_store *store;
	struct workspace *work;
	const struct block_call *call;
	struct object_header header;
	struct range_guess guess;
	size_t from, got; /* the stored bytes that are in the workspace's buffer */
};

/* The size of the range within the object. Unless that is 0, also locates its stored bytes. */
static size_t locate(const struct range_read *read, size_t *ret_from, size_t *ret_to)
{
	const struct block_call *call = read->call;
	const uint64_t left = call->offset < read->header.size ? read->header.size - call->offset
							       : 0;
	const size_t size = left < call->size ? (size_t)left : call->size;

	if (size > 0)
		object_locate(&read->header, call->offset, size, ret_from, ret_to);
	return size;
}

/* The buffer must be reserved. */
static int fetch_stored(struct range_read *read, size_t from, size_t to, struct reterr *err)
{
	size_t got = 0;
	const int r = block_store_get_range(read->store->wrapper.below, read->call->key,
					    read->work->buffer, to - from, from, &got, err);
	read->from = from;
	read->got = r == 0 ? got : 0;
	return r;
}

/* Only the header's request uses the coder, and only that of the guess, which may fail, the buffer. */
static int fetch_either(void *arg, size_t index, struct reterr *err)
{
	struct range_read *read = arg;

	if (index == 0)
		return fetch_header(read->store, read->work, read->call->key, err, &read->header);
	(void)fetch_stored(read, read->guess.from, read->guess.to, err);
	return 0;
}

/* Fetches the header and, in the same round trip, the bytes where the chunks probably are. */
static int fetch_header_and_guess(struct range_read *read, struct reterr *err)
{
	struct codec_store *store = read->store;
	const struct range_guess *guess = &read->guess;
	size_t from, to;

	mutex_lock(&store->lock);
	const bool guessed = range_guess_make(&store->guesser, read->call->offset, read->call->size,
					      &read->guess);
	mutex_unlock(&store->lock);
	const bool sends = guessed && guess->trusted &&
			   block_wave_width(store->wrapper.below) > 1 &&
			   workspace_reserve(read->work, guess->to - guess->from);
	const int r = block_wave(sends ? 2 : 1, fetch_either, read, err);
	if (r == 0 && guessed && locate(read, &from, &to) > 0) {
		mutex_lock(&store->lock);
		range_guess_learn(&store->guesser, &read->header,
				  from >= guess->from && to <= guess->to);
		mutex_unlock(&store->lock);
	}
	return r;
}

static int read_chunks(struct range_read *read, struct reterr *err)
{
	const struct block_call *call = read->call;
	struct workspace *work = read->work;
	size_t from, to;
	int r = 0;

	const size_t size = locate(read, &from, &to);
	if (size > 0 && (from < read->from || to > read->from + read->got)) {
		if (!workspace_reserve(work, to - from))
			return cannot_code(-ENOMEM, call->key, err);
		r = fetch_stored(read, from, to, err);
		if (r == 0 && read->got < to - from)
			r = reterr_set(err, -EBADMSG, "%s is corrupt: it is truncated", call->key);
	}
	if (size > 0 && r == 0)
		r = object_decode_range(work->coder, call->key, &read->header,
					work->buffer + (from - read->from), call->offset, size,
					call->target, err);
	if (r == 0)
		*call->ret_size = size;
	return r;
}

static int get_range(struct codec_store *store, struct workspace *work,
		     const struct block_call *call, struct reterr *err)
{
	int r = -EBADMSG;

	for (unsigned i = 0; i < ATTEMPTS && r == -EBADMSG; i++) {
		struct range_read read = {.store = store, .work = work, .call = call};
		if (i > 0)
			r = fetch_header(store, work, call->key, err, &read.header);
		/* An empty answer fetches no chunk that would expose a stale header. */
		else if (recall(store, call->key, &read.header) && call->size > 0 &&
			 call->offset < read.header.size)
			r = 0;
		else
			r = fetch_header_and_guess(&read, err);
		if (r < 0)
			return r;
		r = read_chunks(&read, err);
	}
	return r;
}

/*
 * Fetches the header of an object of STORED_SIZE bytes. A damaged object or a tombstone exists,
 * which matters to fencing and repair. It gets the header of an empty one that no checksum matches.
 */
static int inspect(struct codec_store *store, struct workspace *work, const char *key,
		   uint64_t stored_size, struct reterr *err, struct object_header *ret)
{
	struct reterr why = {};
	int r = blame(store, work, fetch_header(store, work, key, &why, ret), &why);

	if (r == -EBADMSG || r == -ERR_DESTROYED || (r == 0 && ret->stored_size != stored_size)) {
		*ret = (struct object_header){.first_frame = BLOCK_NO_FRAME};
		return 0;
	}
	if (r < 0 && err)
		*err = why;
	return r;
}

static int get_head(struct codec_store *store, struct workspace *work,
		    const struct block_call *call, struct reterr *err)
{
	struct object_header header = {};
	struct block_head head;

	int r = block_store_head(store->wrapper.below, call->key, &head, err);
	if (r == 0)
		r = inspect(store, work, call->key, head.size, err, &header);
	if (r < 0)
		return r;
	describe(&header, &head);
	*call->ret_head = head;
	return 0;
}

struct listing {
	struct codec_store *store;
	const struct block_call *call;
	struct reterr *err;
};

static int emit(void *arg, const struct block_entry *stored)
{
	const char *text = stored->key;
	struct block_entry plain = *stored;
	const struct listing *listing = arg;
	const struct block_call *call = listing->call;
	struct codec_store *store = listing->store;
	struct object_header header;
	struct workspace work;
	struct reterr why = {};
	struct block_key key;

	if (block_key_parse(text, &key) < 0 ||
	    (key.kind != BLOCK_KEY_BLOCK && key.kind != BLOCK_KEY_DELTA))
		return call->fn(call->arg, stored);
	plain.size = object_implied_size(&key, stored->size);
	if (plain.size > 0)
		return call->fn(call->arg, &plain);
	int r = workspace_take(store, &work);
	if (r < 0)
		return cannot_code(r, text, listing->err);
	r = inspect(store, &work, text, stored->size, &why, &header);
	workspace_return(store, &work);
	if (r == 0) {
		plain.size = header.size;
		return call->fn(call->arg, &plain);
	}
	if (r == -ENOENT)
		return 0; /* deleted since it was listed */
	if (listing->err)
		*listing->err = why;
	return r;
}

static int dispatch(struct codec_store *store, struct workspace *work, struct block_call *call,
		    struct reterr *err)
{
	if (call->method == BLOCK_PUT || call->method == BLOCK_REPLACE)
		return encode(store, work, call, err);
	if (call->method == BLOCK_GET)
		return blame(store, work, get(store, work, call, err), err);
	if (call->method == BLOCK_GET_RANGE)
		return blame(store, work, get_range(store, work, call, err), err);
	if (call->method == BLOCK_HEAD)
		return get_head(store, work, call, err);
	int r = admit(store, work, err); /* a deletion */
	return r < 0 ? r : block_wrapper_pass(&store->wrapper, call, err);
}

static int codec_around(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct codec_store *store = (struct codec_store *)wrapper;
	struct workspace work;

	if (call->method == BLOCK_LIST)
		return block_list_entries(wrapper->below, call->key, call->after, emit,
					  &(struct listing){store, call, err}, err);
	if (call->method != BLOCK_DELETE_ALL) {
		/* Key objects must be readable before the master key is known. */
		if (strncmp(call->key, "keys/", strlen("keys/")) == 0)
			return block_wrapper_pass(wrapper, call, err);
		if (block_check_key(call->key, err) < 0)
			return -EINVAL;
	}
	int r = workspace_take(store, &work);
	if (r < 0)
		return cannot_code(r, "an object", err);
	r = dispatch(store, &work, call, err);
	workspace_return(store, &work);
	return r;
}

static void codec_status(struct block_wrapper *, struct block_store_status *status)
{
	status->encoded = true;
	status->lacks_checksums = false;
}

static void codec_done(struct block_wrapper *wrapper)
{
	struct codec_store *store = (struct codec_store *)wrapper;
	for (size_t i = 0; i < store->idle_count; i++)
		workspace_done(&store->idle[i]);
	mutex_done(&store->lock);
	explicit_bzero(store->options.key, sizeof(store->options.key));
}

static const struct block_wrapper_ops codec_ops = {
	.around = codec_around, .status = codec_status, .done = codec_done};

struct block_store *codec_stored(struct block_store *store)
{
	const struct block_wrapper *codec = block_wrapper_find(store, &codec_ops);
	return codec ? codec->below : store;
}

int codec_tombstone_tag(struct block_store *store, uint64_t n, const char *host, struct hash *ret,
			struct reterr *err)
{
	const struct codec_store *codec =
		(struct codec_store *)block_wrapper_find(store, &codec_ops);

	*ret = (struct hash){{}};
	if (!codec || !codec->options.encrypt)
		return 0;
	const int r = cipher_tombstone_tag(codec->options.key, n, host, ret);
	return r < 0 ? cannot_code(r, "a tombstone", err) : 1;
}

int block_store_codec_new(struct block_store *below, const struct codec_options *options,
			  struct block_store **ret)
{
	if (!options->encrypt && !options->compress) {
		*ret = below;
		return 0;
	}
	struct codec_store *store = block_wrapper_new(sizeof(*store), &codec_ops, below);
	if (!store)
		return -ENOMEM;
	store->options = *options;
	mutex_init(&store->lock, "cloud.encoding");
	*ret = &store->wrapper.base;
	return 0;
}
