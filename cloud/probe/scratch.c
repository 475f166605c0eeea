/* The objects of a probe: their bytes, their transfer and their deletion. */
#include <stdlib.h>
#include <string.h>

#include "base/le.h"
#include "cloud/backend/block_wave.h"
#include "cloud/probe/checks.h"

constexpr int OBJECTS_MAX = 4096;

/* Object N has the noise from byte N on. A server cannot compress that. */
int probe_init(struct probe *probe, struct reterr *err)
{
	const size_t largest = probe->options->transfer_max > 0 ? probe->options->block_size : 0;
	const size_t words = (largest + PROBE_SAMPLE_SIZE + OBJECTS_MAX) / 8 + 1;

	probe->objects.max = OBJECTS_MAX * sizeof(struct probe_object);
	probe->noise = calloc(words, 8);
	probe->buffer = malloc(PROBE_SAMPLE_SIZE);
	if (!probe->noise || !probe->buffer)
		return reterr_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < words; i++)
		store_le64(probe->noise + 8 * i, hash64_of(&i, sizeof(i)));
	return 0;
}

void probe_done(struct probe *probe)
{
	buf_done(&probe->objects);
	free(probe->noise);
	free(probe->buffer);
}

int probe_may_continue(const struct probe *probe, struct reterr *err)
{
	const atomic_int *cancel = probe->options->cancel;

	return cancel && atomic_load(cancel) ? reterr_set(err, -ECANCELED, "it was interrupted")
					     : 0;
}

int probe_explain(struct reterr *err, enum probe_result result, const char *text)
{
	(void)reterr_set(err, -EPROTO, "%s", text);
	return (int)result;
}

struct block_key probe_block(enum probe_segment segment, uint64_t position)
{
	return (struct block_key){
		.kind = BLOCK_KEY_BLOCK, .segment = {{(uint8_t)segment}}, .position = position};
}

static size_t count_objects(const struct probe *probe)
{
	return probe->objects.size / sizeof(struct probe_object);
}

int probe_plan(struct probe *probe, struct block_key key, size_t size, struct probe_object *ret,
	       struct reterr *err)
{
	*ret = (struct probe_object){.data = probe->noise + count_objects(probe), .size = size};
	(void)block_key_format(&key, ret->key);
	if (buf_append(&probe->objects, ret, sizeof(*ret)) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return probe_may_continue(probe, err);
}

int probe_put(const struct probe *probe, const struct probe_object *object, struct reterr *err)
{
	return block_store_put(probe->store, object->key, object->data, object->size,
			       BLOCK_NO_FRAME, err);
}

int probe_create(struct probe *probe, struct block_key key, size_t size, struct probe_object *ret,
		 struct reterr *err)
{
	const int r = probe_plan(probe, key, size, ret, err);

	return r < 0 ? r : probe_put(probe, ret, err);
}

int probe_get(const struct probe *probe, const struct probe_object *object, void *buffer,
	      struct reterr *err)
{
	struct block_head head;

	const int r = block_store_get(probe->store, object->key, buffer, object->size, &head, err);
	if (r == 0 &&
	    (head.size != object->size || memcmp(buffer, object->data, object->size) != 0))
		return reterr_set(err, -EBADMSG,
				  "GET %s: the bytes differ from those that were stored",
				  object->key);
	return r;
}

/* ---- Cleaning up ---- */

struct deletion {
	struct block_store *store;
	const struct probe_object *objects;
};

static int delete_one(void *arg, size_t index, struct reterr *err)
{
	const struct deletion *deletion = arg;

	return block_store_delete(deletion->store, deletion->objects[index].key, err);
}

struct leftovers {
	struct block_store *store;
	struct reterr *err;
};

/* A listing may lag behind the deletions, so only a HEAD proves that an object remains. */
static int delete_listed(void *arg, const char *key, uint64_t)
{
	const struct leftovers *leftovers = arg;
	struct block_head head;

	int r = block_store_delete(leftovers->store, key, leftovers->err);
	if (r == 0)
		r = block_store_head(leftovers->store, key, &head, leftovers->err);
	if (r == 0)
		return reterr_set(leftovers->err, -EEXIST, "%s is still there after its deletion",
				  key);
	return r == -ENOENT ? 0 : r;
}

/* The listing finds what the tests of backend/probe.h have left. */
int probe_clean(struct probe *probe, struct reterr *err)
{
	const struct probe_object *objects = (void *)probe->objects.data;
	const size_t count = count_objects(probe), width = block_wave_width(probe->store);
	struct leftovers leftovers = {probe->store, err};
	int r = 0;

	for (size_t i = 0; i < count && r == 0; i += width) {
		struct deletion deletion = {probe->store, objects + i};

		r = block_wave(count - i < width ? count - i : width, delete_one, &deletion, err);
	}
	return r < 0 ? r : block_store_list(probe->store, "", "", delete_listed, &leftovers, err);
}
