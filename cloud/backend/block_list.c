/* Listings that hand parsed keys to their callback. */
#include "cloud/backend/block_list.h"

#include <stdio.h>
#include <string.h>

struct adapter {
	block_store_list_fn *key_fn;
	block_store_entry_fn *entry_fn;
	void *arg;
};

static int emit_as_entry(void *arg, const char *key, uint64_t size)
{
	const struct adapter *adapter = arg;
	return adapter->entry_fn(adapter->arg, &(struct block_entry){.key = key, .size = size});
}

static int emit_as_key(void *arg, const struct block_entry *entry)
{
	const struct adapter *adapter = arg;
	return adapter->key_fn(adapter->arg, entry->key, entry->size);
}

int block_list_entries(struct block_store *store, const char *prefix, const char *after,
		       block_store_entry_fn *fn, void *arg, struct reterr *err)
{
	struct adapter adapter = {.entry_fn = fn, .arg = arg};

	if (store->ops->list_entries)
		return store->ops->list_entries(store, prefix, after, fn, arg, err);
	return block_store_list(store, prefix, after, emit_as_entry, &adapter, err);
}

int block_list_by_entries(struct block_store *store, const char *prefix, const char *after,
			  block_store_list_fn *fn, void *arg, struct reterr *err)
{
	struct adapter adapter = {.key_fn = fn, .arg = arg};
	return store->ops->list_entries(store, prefix, after, emit_as_key, &adapter, err);
}

struct walk {
	const char *prefix;
	block_list_fn *fn;
	void *arg;
};

static int emit(void *arg, const struct block_entry *entry)
{
	const struct walk *walk = arg;
	const char *text = entry->key;
	struct block_object object = {.text = text,
				      .size = entry->size,
				      .archived = entry->archived,
				      .tiered = entry->tiered};

	if (strncmp(text, walk->prefix, strlen(walk->prefix)) != 0 ||
	    block_key_parse(text, &object.key) < 0)
		return 0;
	object.from = object.key.position + object.key.from;
	object.to = object.from + object.size;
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
	return block_list_entries(store, prefix, after, emit, &walk, err);
}

int block_list_manifests(struct block_store *store, const char *after, block_list_fn *fn, void *arg,
			 struct reterr *err)
{
	struct walk walk = {.prefix = BLOCK_KEY_MANIFESTS, .fn = fn, .arg = arg};
	return block_list_entries(store, walk.prefix, after, emit, &walk, err);
}

int block_list_index(struct block_store *store, const struct uuid *segment, uint64_t from,
		     block_list_fn *fn, void *arg, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1], prefix[BLOCK_KEY_MAX + 1], after[BLOCK_KEY_MAX + 1];
	struct walk walk = {.prefix = prefix, .fn = fn, .arg = arg};

	(void)snprintf(prefix, sizeof(prefix), BLOCK_KEY_INDEXES "%s/", uuid_format(segment, uuid));
	return block_list_entries(store, prefix, block_key_of_index(segment, from, after), emit,
				  &walk, err);
}

bool block_object_is_possible(const struct block_object *object, uint64_t block_size)
{
	const struct block_key *key = &object->key;
	if (key->position % block_size != 0 || object->size == 0 || object->size > block_size)
		return false;
	return key->kind == BLOCK_KEY_BLOCK ||
	       (key->to <= block_size && object->size == key->to - key->from);
}

int block_is_archived(struct block_store *store, const char *key, struct reterr *err)
{
	struct block_head head;
	struct reterr why = {};

	const int r = block_store_head(store, key, &head, &why);
	if (r < 0)
		return r == -ENOENT ? 0 : reterr_set(err, r, "%s", why.text);
	return head.archived;
}
