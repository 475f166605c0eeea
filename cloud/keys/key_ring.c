/* Lists, adds and deletes key objects. Like all objects, they are never overwritten. */
#include "cloud/keys/key_ring.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "cloud/backend/block_key.h"
#include "cloud/backend/block_wrapper.h"

struct numbers {
	uint64_t numbers[KEY_RING_MAX];
	size_t count;
};

static char *name_of(uint64_t number, char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {.kind = BLOCK_KEY_WRAPPED, .position = number};
	return block_key_format(&key, text);
}

static int take_number(void *arg, const char *name, uint64_t size)
{
	struct numbers *listed = arg;
	struct block_key key;

	(void)size;
	if (block_key_parse(name, &key) < 0 || key.kind != BLOCK_KEY_WRAPPED)
		return 0;
	if (listed->count == KEY_RING_MAX || key.position == BLOCK_KEY_POSITION_MAX)
		return -E2BIG;
	listed->numbers[listed->count++] = key.position;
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
	struct numbers listed = {0};
	struct key_ring ring = {0};

	int r = block_store_list(remote, BLOCK_KEY_KEYS, "", take_number, &listed, err);
	if (r == -E2BIG)
		return reterr_set(err, r,
				  "the bucket has more than %d key objects: delete those "
				  "in " BLOCK_KEY_KEYS " that protofs did not put",
				  KEY_RING_MAX);
	if (r < 0)
		return r;
	for (size_t i = 0; i < listed.count; i++) {
		struct key_ring_entry entry = {0};
		struct reterr cause = {0};

		ring.number_last = listed.numbers[i];
		r = fetch(remote, listed.numbers[i], &entry, &cause);
		if (r == 0 && key_id_equal(&entry.object.id, id))
			ring.entries[ring.count++] = entry;
		else if (r == -EBADMSG || r == -EFBIG || r == -ENOTSUP)
			ring.unusable++;
		else if (r < 0 && r != -ENOENT)
			return reterr_set(err, r, "%s", cause.code ? cause.text : strerror(-r));
	}
	*ret = ring;
	return 0;
}

/* Puts OBJECT after the last one of RING. */
static int add(struct block_store *remote, const struct key_ring *ring,
	       const struct key_object *object, struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	struct key_ring_entry entry = {0};

	int r = block_store_put(remote, name_of(ring->number_last + 1, name), object->bytes,
				sizeof(object->bytes), BLOCK_NO_FRAME, err);
	if (r == 0)
		r = fetch(remote, ring->number_last + 1, &entry, err);
	if (r == -EEXIST ||
	    (r == 0 && memcmp(entry.object.bytes, object->bytes, sizeof(object->bytes)) != 0))
		return reterr_set(err, -EAGAIN, "another process has just put %s: try again", name);
	return r;
}

int key_ring_replace(struct block_store *remote, const struct key_object *object,
		     struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	struct key_ring ring = {0};

	int r = key_ring_read(remote, &object->id, &ring, err);
	if (r == 0)
		r = add(remote, &ring, object, err);
	for (size_t i = 0; r == 0 && i < ring.count; i++)
		r = block_store_delete(remote, name_of(ring.entries[i].number, name), err);
	return r;
}

/* ---- The keeper ------------------------------------------------------------------------------- */

struct keeper {
	struct block_wrapper wrapper;
	struct key_object object;
	atomic_bool checked;
};

static bool needs_check(struct keeper *keeper, const struct block_call *call)
{
	struct block_key key;

	return call->method == BLOCK_PUT && block_key_parse(call->key, &key) == 0 &&
	       key.kind == BLOCK_KEY_ROOT && (key.position == 1 || !atomic_load(&keeper->checked));
}

static int keep(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct keeper *keeper = (struct keeper *)wrapper;

	if (needs_check(keeper, call)) {
		struct key_ring ring = {0};

		int r = key_ring_read(wrapper->below, &keeper->object.id, &ring, err);
		if (r == 0 && ring.count == 0)
			r = add(wrapper->below, &ring, &keeper->object, err);
		if (r < 0) /* the caller would take any other error for one of its manifest */
			return r == -EACCES || r == -ECANCELED ? r : -EIO;
		atomic_store(&keeper->checked, true);
	}
	return block_wrapper_pass(wrapper, call, err);
}

int key_ring_keeper_new(struct block_store *below, const struct key_object *object,
			struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = keep};
	struct keeper *keeper = block_wrapper_new(sizeof(*keeper), &ops, below);

	if (!keeper)
		return -ENOMEM;
	keeper->object = *object;
	*ret = &keeper->wrapper.base;
	return 0;
}
