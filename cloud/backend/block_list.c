/* Listings that hand parsed keys to their callback. */
#include "cloud/backend/block_list.h"

#include <stdio.h>
#include <string.h>

struct walk {
	const char *prefix;
	block_list_fn *fn;
	void *arg;
};

static int emit(void *arg, const char *text, uint64_t size)
{
	const struct walk *walk = arg;
	struct block_object object = {.text = text, .size = size};

	if (strncmp(text, walk->prefix, strlen(walk->prefix)) != 0 ||
	    block_key_parse(text, &object.key) < 0)
		return 0;
	object.from = object.key.position + object.key.from;
	object.to = object.from + size;
	return walk->fn(walk->arg, &object);
}

int block_list_segment(struct block_store *store, const struct uuid *segment, const char *after,
		       block_list_fn *fn, void *arg, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1], prefix[BLOCK_KEY_MAX + 1] = BLOCK_KEY_SEGMENTS;
	struct walk walk = {.prefix = prefix, .fn = fn, .arg = arg};

	if (segment)
		(void)snprintf(prefix, sizeof(prefix), BLOCK_KEY_SEGMENTS "%s/",
			       uuid_format(segment, uuid));
	return block_store_list(store, prefix, after, emit, &walk, err);
}

int block_list_manifests(struct block_store *store, const char *after, block_list_fn *fn, void *arg,
			 struct reterr *err)
{
	struct walk walk = {.prefix = BLOCK_KEY_MANIFESTS, .fn = fn, .arg = arg};
	return block_store_list(store, walk.prefix, after, emit, &walk, err);
}

bool block_object_is_possible(const struct block_object *object, uint64_t block_size)
{
	const struct block_key *key = &object->key;
	if (key->position % block_size != 0 || object->size == 0 || object->size > block_size)
		return false;
	return key->kind == BLOCK_KEY_BLOCK ||
	       (key->to <= block_size && object->size == key->to - key->from);
}
