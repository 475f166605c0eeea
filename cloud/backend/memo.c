/* Answers a repeated GET from memory. A full memo starts afresh, since its user moves on through time. */
#include "cloud/backend/memo.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash_table.h"
#include "base/lock.h"
#include "cloud/backend/block_wrapper.h"

constexpr int OBJECT_SIZE_MAX = 8 << 20;
constexpr int MEMO_SIZE_MAX = 64 << 20;

struct object {
	struct hash_link link;
	struct object *next;
	struct block_head head;
	char key[BLOCK_KEY_MAX + 1];
	uint8_t data[];
};

struct block_memo {
	struct mutex lock; /* a leaf; guards all below */
	struct hash_table table;
	struct object *objects;
	uint64_t size;
};

struct remembering {
	struct block_wrapper wrapper;
	struct block_memo *memo;
};

static void forget(struct block_memo *memo)
{
	hash_table_done(&memo->table);
	memo->table = (struct hash_table){};
	memo->size = 0;
	for (struct object *object; (object = memo->objects); free(object))
		memo->objects = object->next;
}

static const struct object *find(const struct block_memo *memo, const char *key)
{
	return HASH_ENTRY(hash_table_find(&memo->table, key, strlen(key)), struct object, link);
}

static bool recall(struct block_memo *memo, const struct block_call *call)
{
	mutex_lock(&memo->lock);
	const struct object *object = find(memo, call->key);
	const bool fits = object && object->head.size <= call->size;
	if (fits) {
		memcpy(call->target, object->data, (size_t)object->head.size);
		*call->ret_head = object->head;
	}
	mutex_unlock(&memo->lock);
	return fits;
}

static void remember(struct block_memo *memo, const struct block_call *call)
{
	const size_t size = (size_t)call->ret_head->size, length = strlen(call->key);

	if (size == 0 || size > OBJECT_SIZE_MAX || length > BLOCK_KEY_MAX)
		return;
	mutex_lock(&memo->lock);
	if (memo->size + size > MEMO_SIZE_MAX)
		forget(memo);
	struct object *object = find(memo, call->key) ? nullptr : malloc(sizeof(*object) + size);
	if (object) {
		*object = (struct object){.next = memo->objects, .head = *call->ret_head};
		memcpy(object->key, call->key, length + 1);
		memcpy(object->data, call->target, size);
		hash_table_insert(&memo->table, &object->link, object->key, length);
		memo->objects = object;
		memo->size += sizeof(*object) + size;
	}
	mutex_unlock(&memo->lock);
}

static int memo_around(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct block_memo *memo = ((struct remembering *)wrapper)->memo;

	if (call->method == BLOCK_GET && recall(memo, call))
		return 0;
	const int r = block_wrapper_pass(wrapper, call, err);
	if (call->method == BLOCK_GET && r == 0)
		remember(memo, call);
	return r;
}

int block_memo_wrap(struct block_memo *memo, struct block_store *below, struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = memo_around};
	struct remembering *store = block_wrapper_new(sizeof(*store), &ops, below);

	if (!store)
		return -ENOMEM;
	store->memo = memo;
	*ret = &store->wrapper.base;
	return 0;
}

int block_memo_new(struct block_memo **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->lock, "cloud.memo");
	return 0;
}

void block_memo_free(struct block_memo *memo)
{
	if (!memo)
		return;
	forget(memo);
	mutex_done(&memo->lock);
	free(memo);
}
