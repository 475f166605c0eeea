/* Lists, adds and deletes key objects. Like all objects, they are never overwritten. */
#include "cloud/keys/key_ring.h"

#include <errno.h>
#include <string.h>

#include "cloud/backend/block_key.h"

struct numbers {
	uint64_t numbers[KEY_RING_READ_MAX];
	size_t count;
	bool truncated;
	uint64_t last; /* of those that have a successor */
};

static char *name_of(uint64_t number, char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {.kind = BLOCK_KEY_WRAPPED, .position = number};
	return block_key_format(&key, text);
}

static int take_number(void *arg, const char *name, uint64_t)
{
	struct numbers *listed = arg;
	struct block_key key;

	if (block_key_parse(name, &key) < 0 || key.kind != BLOCK_KEY_WRAPPED)
		return 0;
	if (key.position < BLOCK_KEY_POSITION_MAX)
		listed->last = key.position;
	if (listed->count < KEY_RING_READ_MAX)
		listed->numbers[listed->count++] = key.position;
	else
		listed->truncated = true;
	return 0;
}

static int fetch(struct block_store *remote, uint64_t number, struct key_ring_entry *ret,
		 struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	uint8_t bytes[KEY_OBJECT_SIZE];
	struct block_head head;

	int r = block_store_get(remote, name_of(number, name), bytes, sizeof(bytes), &head, err);
	if (r < 0)
		return r;
	ret->number = number;
	ret->modified_ns = head.modified_ns;
	return key_object_parse((struct slice){.data = bytes, .size = head.size}, &ret->object);
}

int key_ring_read(struct block_store *remote, const struct key_id *id, struct key_ring *ret,
		  struct reterr *err)
{
	struct numbers listed = {};
	struct key_ring ring = {};

	int r = block_store_list(remote, BLOCK_KEY_KEYS, "", take_number, &listed, err);
	if (r < 0)
		return r;
	ring.number_last = listed.last;
	ring.truncated = listed.truncated;
	for (size_t i = 0; i < listed.count; i++) {
		struct key_ring_entry entry = {};
		struct reterr cause = {};

		r = fetch(remote, listed.numbers[i], &entry, &cause);
		const bool ours = r == 0 && key_id_equal(&entry.object.id, id);
		if (ours && ring.count < KEY_RING_MAX)
			ring.entries[ring.count++] = entry;
		else if (ours)
			ring.truncated = true;
		else if (r == -EBADMSG || r == -EFBIG)
			ring.damaged[ring.damaged_count++] = listed.numbers[i];
		else if (r == -ENOTSUP)
			ring.unusable++;
		else if (r < 0 && r != -ENOENT)
			return reterr_set(err, r, "%s", cause.code ? cause.text : strerror(-r));
	}
	ring.unusable += ring.damaged_count;
	*ret = ring;
	return 0;
}

bool key_ring_has(const struct key_ring *ring, const struct key_object *object)
{
	for (size_t i = 0; i < ring->count; i++)
		if (key_object_equal(&ring->entries[i].object, object))
			return true;
	return false;
}

int key_ring_add(struct block_store *remote, const struct key_ring *ring,
		 const struct key_object *object, struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	struct key_ring_entry entry = {};

	int r = block_store_put(remote, name_of(ring->number_last + 1, name), object->bytes,
				sizeof(object->bytes), BLOCK_NO_FRAME, err);
	if (r == 0 || r == -EEXIST)
		r = fetch(remote, ring->number_last + 1, &entry, err);
	if (r == 0 && !key_object_equal(&entry.object, object))
		return reterr_set(err, -EAGAIN, "another process has just written %s: try again",
				  name);
	return r;
}

int key_ring_delete(struct block_store *remote, uint64_t number, struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	return block_store_delete(remote, name_of(number, name), err);
}
