/* Executes transfers: uploads, deletions and comparisons. */
#include "cloud/upload/exec/exec.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/invariant.h"
#include "base/model/remedy.h"
#include "cloud/attach/attach.h"
#include "cloud/backend/block_list.h"
#include "cloud/manifest/timeline.h"
#include "cloud/upload/usage.h"

constexpr int COMPARE_SIZE = 65536;
constexpr int READ_PIECE_SIZE = 1 << 20;
constexpr int HUGE_PAGE_SIZE = 2 << 20;

void upload_io_done(struct upload_io *io)
{
	upload_unpin(io);
	upload_tails_done(&io->tails);
	free(io->buffer);
	io->buffer = nullptr;
}

void upload_gate_resize(struct upload_gate *gate, unsigned width)
{
	mutex_lock(&gate->lock);
	if (width > gate->width)
		(void)pthread_cond_broadcast(&gate->left);
	gate->width = width;
	mutex_unlock(&gate->lock);
}

static void enter(struct upload_gate *gate)
{
	if (!gate)
		return;
	mutex_lock(&gate->lock);
	while (gate->inside >= gate->width)
		cond_wait(&gate->left, &gate->lock);
	gate->inside++;
	mutex_unlock(&gate->lock);
}

static void leave(struct upload_gate *gate)
{
	if (!gate)
		return;
	mutex_lock(&gate->lock);
	gate->inside--;
	(void)pthread_cond_signal(&gate->left);
	mutex_unlock(&gate->lock);
}

/*
 * Attributes a failed read of [FROM, TO) to this disk or to the remote. Reading evicted bytes can
 * fail transiently, unless the remote lacks them or denies access.
 */
static void blame(struct upload_io *io, const struct uuid *segment, uint64_t from, uint64_t to,
		  int r, struct upload_result *ret)
{
	ret->remote_read = r != -EBADMSG && r != -EACCES && r != -ENOENT && r != -ENOMEM &&
			   !io->source->ops->here(io->source, segment, from, to);
	ret->local = !ret->remote_read;
}

/* Reads the bytes of STEP's object into the buffer. */
static int read_object(struct upload_io *io, const struct upload_step *step, struct reterr *err)
{
	int r = 0;
	for (uint64_t at = step->from; r == 0 && at < step->to;) {
		uint64_t end = step->to - at < READ_PIECE_SIZE ? step->to : at + READ_PIECE_SIZE;
		enter(io->reading);
		r = upload_read(io->source, &step->segment, at, end, io->buffer + (at - step->from),
				err);
		leave(io->reading);
		at = end;
	}
	return r;
}

/* Whether object KEY starts with the SIZE bytes at DATA: 1, 0, or -errno. */
static int begins_with(struct block_store *store, const char *key, const uint8_t *data, size_t size,
		       struct reterr *err)
{
	uint8_t *there = malloc(COMPARE_SIZE);
	int r = there ? 1 : -ENOMEM;
	for (size_t at = 0; r > 0 && at < size;) {
		size_t wanted = size - at < COMPARE_SIZE ? size - at : COMPARE_SIZE, got = 0;
		r = block_store_get_range(store, key, there, wanted, at, &got, err);
		if (r == 0)
			r = got > 0 && memcmp(there, data + at, got) == 0;
		at += got;
	}
	free(there);
	return r;
}

/* Whether the existing object holds this step's bytes: 1, 0, or -errno. */
static int is_ours(struct upload_io *io, const struct upload_step *step, const char *key,
		   const struct block_head *head, struct reterr *err)
{
	size_t size = (size_t)(step->to - step->from);
	if (head->size == size) {
		struct hash hash = hash_of(io->buffer, size);
		return hash_equal(&hash, &head->hash);
	}
	/* The segment ended here, but a copy of this store extended it before it was fenced. */
	if (step->last && head->size > size)
		return begins_with(io->store, key, io->buffer, size, err);
	return 0;
}

static void collision(const char *key, const struct block_head *head, struct upload_result *ret)
{
	ret->fenced = true;
	ret->r = reterr_set(
		&ret->err, -EROFS,
		"another owner writes to this bucket: %s has different contents (%" PRIu64
		" bytes)",
		key, head->size);
	remedy_set(&ret->err, REMEDY_TAKE_BACK, REMEDY_OWNER);
}

/* Uploads the buffer. An identical existing object counts as success. */
static void put(struct upload_io *io, const struct upload_step *step, const char *key,
		struct upload_result *ret)
{
	struct block_head head;
	size_t size = (size_t)(step->to - step->from);
	const struct segment_range range = {step->segment, step->from, step->to};
	int r = -EEXIST;
	if (step->look_first) {
		r = block_store_head(io->store, key, &head, &ret->err);
		if (r == 0)
			r = -EEXIST;
		else if (r != -ENOENT)
			goto out;
	}
	if (!step->look_first || r == -ENOENT) {
		r = upload_put(io->source, &step->segment, step->from, step->to, io->buffer,
			       io->store, key, &ret->err);
		ret->bytes += r == 0 ? size : 0;
		if (r == -EEXIST)
			r = block_store_head(io->store, key, &head, &ret->err) < 0 ? -EAGAIN
										   : -EEXIST;
	}
	if (r != -EEXIST)
		goto out;
	r = is_ours(io, step, key, &head, &ret->err);
	if (r == 0)
		r = upload_equals_but_lost(io->source, &range, io->buffer, io->store, key,
					   &ret->err);
	if (r == 0) {
		collision(key, &head, ret);
		return;
	}
out:
	ret->r = r < 0 ? r : 0;
}

size_t upload_buffer_size(const struct upload_io *io)
{
	return ((size_t)io->block_size + HUGE_PAGE_SIZE - 1) / HUGE_PAGE_SIZE * HUGE_PAGE_SIZE;
}

bool upload_has_buffer(struct upload_io *io, struct upload_result *ret)
{
	if (io->buffer)
		return true;
	io->buffer = aligned_alloc(HUGE_PAGE_SIZE, upload_buffer_size(io));
	if (!io->buffer) {
		ret->r = reterr_set(&ret->err, -ENOMEM, "out of memory for a block");
		ret->local = true;
		return false;
	}
	(void)madvise(io->buffer, upload_buffer_size(io), MADV_HUGEPAGE);
	return true;
}

void upload_read_object(struct upload_io *io, const struct upload_step *step,
			struct upload_result *ret)
{
	invariant(step->to - step->from <= io->block_size);
	if (!upload_has_buffer(io, ret))
		return;
	ret->r = read_object(io, step, &ret->err);
	if (ret->r < 0)
		blame(io, &step->segment, step->from, step->to, ret->r, ret);
}

static void put_timed(struct upload_io *io, const struct upload_step *step, const char *key,
		      struct upload_result *ret)
{
	const struct concurrency_flight flight =
		concurrency_begin(io->concurrency, io->clock->now_ms(io->clock));
	const uint64_t before = ret->bytes;

	put(io, step, key, ret);
	concurrency_end(io->concurrency, &flight,
			concurrency_outcome_of(ret->r, ret->bytes - before == io->block_size),
			io->clock->now_ms(io->clock));
}

void upload_send_object(struct upload_io *io, const struct upload_step *step,
			struct upload_result *ret)
{
	char text[BLOCK_KEY_MAX + 1];
	const struct block_key key = {
		.kind = step->kind == UPLOAD_BLOCK ? BLOCK_KEY_BLOCK : BLOCK_KEY_DELTA,
		.segment = step->segment,
		.position = step->position,
		.from = step->from - step->position,
		.to = step->to - step->position,
	};
	(void)block_key_format(&key, text);
	enter(io->sending);
	if (io->concurrency)
		put_timed(io, step, text, ret);
	else
		put(io, step, text, ret);
	leave(io->sending);
}

static void upload(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	if (!upload_has_buffer(io, ret))
		return;
	upload_check_segment(io, &step->listed, ret);
	if (ret->r < 0)
		return;
	upload_read_object(io, step, ret);
	if (ret->r == 0)
		upload_send_object(io, step, ret);
	else if (ret->r == -EBADMSG &&
		 !io->source->ops->here(io->source, &step->segment, step->from, step->to))
		remedy_set(&ret->err, REMEDY_FIND_COPY, REMEDY_OWNER);
}

/* ---- Deleting ------------------------------------------------------------------------------- */

struct victims {
	bool all;    /* otherwise only deltas that end at or below TO */
	uint64_t to; /* all begin before it */
	size_t count;
	uint64_t positions[UPLOAD_REMOVE_MAX], sizes[UPLOAD_REMOVE_MAX];
	const char *names[UPLOAD_REMOVE_MAX];
	char keys[UPLOAD_REMOVE_MAX][BLOCK_KEY_MAX + 1];
};

static int note_victim(void *arg, const struct block_object *object)
{
	struct victims *victims = arg;
	const struct block_key *key = &object->key;
	if (key->position >= victims->to || victims->count == UPLOAD_REMOVE_MAX)
		return -ERANGE;
	if (!victims->all &&
	    (key->kind != BLOCK_KEY_DELTA || key->position + key->to > victims->to))
		return 0;
	victims->positions[victims->count] = key->position;
	victims->sizes[victims->count] = object->size;
	victims->names[victims->count] = victims->keys[victims->count];
	memcpy(victims->keys[victims->count++], object->text, strlen(object->text) + 1);
	return 0;
}

/* Deletes as many objects of SEGMENT as one request can. */
static int delete_some(struct upload_io *io, const struct uuid *segment, const char *after,
		       struct victims *victims, struct reterr *err)
{
	victims->count = 0;
	int r = block_list_segment(upload_usage_stored(io->store), segment, after, note_victim,
				   victims, err);
	if (r < 0 && r != -ERANGE)
		return r;
	return upload_usage_delete(io->store, victims->names, victims->sizes, victims->count, err);
}

static struct victims *new_victims(const struct upload_step *step, struct upload_result *ret)
{
	struct victims *victims = malloc(sizeof(*victims));
	if (!victims)
		ret->r = reterr_set(&ret->err, -ENOMEM, "cannot delete objects: out of memory");
	else
		victims->to = step->to;
	return victims;
}

static void delete_deltas(struct upload_io *io, const struct upload_step *step,
			  struct upload_result *ret)
{
	char after[BLOCK_KEY_MAX + 1];
	struct victims *victims = new_victims(step, ret);
	if (!victims)
		return;
	victims->all = false;
	(void)block_key_of_block(&step->segment, step->from, after);
	do {
		ret->r = delete_some(io, &step->segment, after, victims, &ret->err);
	} while (ret->r == 0 && victims->count == UPLOAD_REMOVE_MAX);
	free(victims);
}

int upload_delete_index(struct upload_io *io, const struct uuid *segment, uint64_t from,
			struct reterr *err)
{
	struct victims *victims = malloc(sizeof(*victims));
	int r;

	if (!victims)
		return reterr_set(err, -ENOMEM, "cannot delete objects: out of memory");
	victims->all = true;
	victims->to = UINT64_MAX;
	do {
		victims->count = 0;
		r = block_list_index(upload_usage_stored(io->store), segment, from, note_victim,
				     victims, err);
		if (r == 0 || r == -ERANGE)
			r = upload_usage_delete(io->store, victims->names, victims->sizes,
						victims->count, err);
	} while (r == 0 && victims->count == UPLOAD_REMOVE_MAX);
	free(victims);
	return r == -EACCES ? 0 : r;
}

/* Deletes the next manifests of STEP. */
static int prune(struct upload_io *io, const struct upload_step *step, struct victims *victims,
		 struct upload_result *ret)
{
	char after[BLOCK_KEY_MAX + 1];
	const uint64_t from = step->from;
	bool keep[UPLOAD_REMOVE_MAX];
	uint64_t sizes[UPLOAD_REMOVE_MAX];

	victims->count = 0;
	int r = block_list_manifests(io->store,
				     from > 1 ? block_key_of_manifest(from - 1, after) : "",
				     note_victim, victims, &ret->err);
	if (r < 0 && r != -ERANGE)
		return r;
	const size_t listed = victims->count;
	victims->count = 0;
	r = timeline_find_claims(io->store, victims->positions, listed, keep, &ret->err);
	if (r < 0)
		return r;
	for (size_t i = 0; i < listed; i++) {
		sizes[victims->count] = victims->sizes[i];
		if (!keep[i])
			victims->names[victims->count++] = victims->keys[i];
	}
	ret->pruned = listed == UPLOAD_REMOVE_MAX ? victims->positions[listed - 1] + 1
						  : victims->to;
	r = upload_usage_delete(io->store, victims->names, sizes, victims->count, &ret->err);
	for (size_t i = 0; i < listed && r == 0; i++)
		if (keep[i])
			upload_usage_keep_claim(io->store, victims->positions[i],
						victims->sizes[i]);
	return r;
}

/*
 * Deletes objects of a removed segment, or manifests before TO. It first checks for a newer
 * manifest, since a store that has taken over may need them.
 */
static void remove_objects(struct upload_io *io, const struct upload_step *step,
			   struct upload_result *ret)
{
	char text[BLOCK_KEY_MAX + 1];
	struct block_head head;
	int r = block_store_head(io->store, block_key_of_manifest(step->n + 1, text), &head,
				 &ret->err);
	if (r == 0 && step->has_pending && hash_equal(&head.hash, &step->pending))
		r = block_store_head(io->store, block_key_of_manifest(step->n + 2, text), &head,
				     &ret->err);
	if (r != -ENOENT) {
		ret->r = r < 0 ? r : reterr_set(&ret->err, -ESTALE, "%s already exists", text);
		return;
	}
	if (step->indexed && io->source->ops->boundaries)
		ret->r = upload_delete_index(io, &step->segment, 0, &ret->err);
	struct victims *victims = ret->r < 0 ? nullptr : new_victims(step, ret);
	if (!victims)
		return;
	victims->all = true;
	ret->r = step->removal != REMOVAL_SEGMENT
			 ? prune(io, step, victims, ret)
			 : delete_some(io, &step->segment, "", victims, &ret->err);
	ret->more = victims->count == UPLOAD_REMOVE_MAX;
	ret->deleted = victims->count;
	free(victims);
	struct block_store_status status;
	block_store_status(io->store, &status);
	ret->versions = status.versions;
}

/* ---- Comparing ------------------------------------------------------------------------------ */

struct comparison {
	struct upload_io *io;
	const struct upload_step *step;
	struct upload_result *result;
};

/* Each object must equal what would be uploaded now. */
static int compare_object(void *arg, const struct block_object *object)
{
	struct comparison *c = arg;
	struct reterr *err = &c->result->err;
	const uint64_t durable = c->step->to, block_size = c->io->block_size;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct block_head head;
	const bool whole = object->key.kind == BLOCK_KEY_BLOCK;
	const uint64_t from = object->from, size = object->size;
	const uint64_t left = from < durable ? durable - from : 0;
	const bool fits = size <= left && size <= block_size &&
			  (!whole || size == (left < block_size ? left : block_size));
	if (fits) {
		int r = block_store_head(c->io->store, object->text, &head, err);
		if (r == -ENOENT)
			return err->code = 0; /* a superseded delta was deleted */
		if (r < 0)
			return r;
		r = upload_read(c->io->source, &c->step->segment, from, object->to, c->io->buffer,
				err);
		if (r < 0) {
			blame(c->io, &c->step->segment, from, object->to, r, c->result);
			return r;
		}
		const struct hash hash = hash_of(c->io->buffer, (size_t)size);
		const struct segment_range range = {c->step->segment, from, object->to};
		if (head.size == size && hash_equal(&hash, &head.hash))
			return 0;
		r = upload_equals_but_lost(c->io->source, &range, c->io->buffer, c->io->store,
					   object->text, err);
		if (r != 0)
			return r < 0 ? r : 0;
	}
	c->result->local = true;
	return reterr_set(err, -EBADMSG,
			  "segment %s: the local data differs from the bucket's (%s), which is "
			  "never overwritten, so its upload has stopped; remove it, or upload to a "
			  "new, empty bucket",
			  uuid_format(&c->step->segment, uuid), object->text);
}

static void compare(struct upload_io *io, const struct upload_step *step, struct upload_result *ret)
{
	struct comparison comparison = {.io = io, .step = step, .result = ret};
	struct reterr err = {};
	if (!upload_has_buffer(io, ret))
		return;
	ret->r = block_list_segment(io->store, &step->segment, "", compare_object, &comparison,
				    &err);
	if (ret->err.code == 0)
		ret->err = err;
}

void upload_exec(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		 struct upload_result *ret)
{
	*ret = (struct upload_result){.r = 0};
	if (step->kind == UPLOAD_BLOCK || step->kind == UPLOAD_DELTA)
		upload(io, step, ret);
	else if (step->kind == UPLOAD_DELETE)
		delete_deltas(io, step, ret);
	else if (step->kind == UPLOAD_REMOVE && step->removal == REMOVAL_TRACE)
		upload_trace(io, step, ret);
	else if (step->kind == UPLOAD_REMOVE && step->removal == REMOVAL_RECALL)
		upload_recall(io, step, ret);
	else if (step->kind == UPLOAD_REMOVE)
		remove_objects(io, step, ret);
	else if (step->kind == UPLOAD_COMPARE)
		compare(io, step, ret);
	else if (step->kind == UPLOAD_REPAIR)
		upload_repair(io, step, ret);
	else
		upload_exec_serial(io, plan, step, ret);
	if (ret->r < 0 && ret->err.code == 0)
		(void)upload_explain(&ret->err, ret->r);
	if (ret->fenced)
		ret->err.code = ret->r;
	if (ret->r < 0 && upload_is_member(plan))
		remedy_adapt(&ret->err, REMEDY_MEMBER);
}
