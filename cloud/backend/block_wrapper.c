/* Packs each block store method into a struct block_call, and unpacks it for the store below. */
#include "cloud/backend/block_wrapper.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/lock.h"
#include "cloud/backend/block_list.h"

/* ---- From a call to the method of the store below ---- */

static int emit(void *arg, const struct block_entry *entry)
{
	struct block_call *call = arg;
	int r = call->fn(call->arg, entry);
	(void)snprintf(call->after, sizeof(call->after), "%s", entry->key);
	call->ended = r < 0;
	return r;
}

int block_wrapper_pass(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct block_store *below = wrapper->below;
	char after[sizeof(call->after)];

	if (call->ask)
		return call->ask(below, call, err);
	switch (call->method) {
	case BLOCK_PUT:
		return block_store_put(below, call->key, call->source, call->size,
				       call->first_frame, err);
	case BLOCK_REPLACE:
		return block_store_replace(below, call->key, call->source, call->size, err);
	case BLOCK_GET:
		return block_store_get(below, call->key, call->target, call->size, call->ret_head,
				       err);
	case BLOCK_GET_RANGE:
		if (call->ret_sums)
			return block_store_get_chunks(below, call->key, call->target, call->size,
						      call->offset, call->ret_size, call->ret_sums,
						      err);
		return block_store_get_range(below, call->key, call->target, call->size,
					     call->offset, call->ret_size, err);
	case BLOCK_HEAD:
		return block_store_head(below, call->key, call->ret_head, err);
	case BLOCK_LIST:
		memcpy(after, call->after, sizeof(after)); /* the callback updates call->after */
		return block_list_entries(below, call->key, after, emit, call, err);
	case BLOCK_DELETE:
		return block_store_delete(below, call->key, err);
	case BLOCK_DELETE_ALL:
		/* -EOPNOTSUPP must reach the top of the stack, so that each key is retried alone. */
		if (below->ops->delete_all)
			return below->ops->delete_all(below, call->keys, call->size, err);
		return block_store_delete_all(below, call->keys, call->size, err);
	}
	return -EINVAL;
}

/* ---- From a method to a call ---- */

static struct block_wrapper *wrapper_of(struct block_store *base)
{
	return (struct block_wrapper *)base;
}

static int around(struct block_store *base, struct block_call *call, struct reterr *err)
{
	locks_assert_may_request();
	return wrapper_of(base)->ops->around(wrapper_of(base), call, err);
}

static int wrapper_put(struct block_store *base, const char *key, const void *data, size_t size,
		       uint64_t first_frame, struct reterr *err)
{
	struct block_call call = {.method = BLOCK_PUT,
				  .key = key,
				  .source = data,
				  .size = size,
				  .first_frame = first_frame};
	return around(base, &call, err);
}

static int wrapper_replace(struct block_store *base, const char *key, const void *data, size_t size,
			   struct reterr *err)
{
	struct block_call call = {
		.method = BLOCK_REPLACE, .key = key, .source = data, .size = size};
	return around(base, &call, err);
}

static int wrapper_get(struct block_store *base, const char *key, void *data, size_t size_max,
		       struct block_head *ret, struct reterr *err)
{
	struct block_call call = {
		.method = BLOCK_GET, .key = key, .target = data, .size = size_max, .ret_head = ret};
	return around(base, &call, err);
}

static int wrapper_get_chunks(struct block_store *base, const char *key, void *data, size_t size,
			      uint64_t offset, size_t *ret, struct chunk_sums *ret_sums,
			      struct reterr *err)
{
	struct block_call call = {.method = BLOCK_GET_RANGE,
				  .key = key,
				  .target = data,
				  .size = size,
				  .offset = offset,
				  .ret_size = ret,
				  .ret_sums = ret_sums};
	return around(base, &call, err);
}

static int wrapper_get_range(struct block_store *base, const char *key, void *data, size_t size,
			     uint64_t offset, size_t *ret, struct reterr *err)
{
	return wrapper_get_chunks(base, key, data, size, offset, ret, nullptr, err);
}

static int wrapper_head(struct block_store *base, const char *key, struct block_head *ret,
			struct reterr *err)
{
	struct block_call call = {.method = BLOCK_HEAD, .key = key, .ret_head = ret};
	return around(base, &call, err);
}

static int wrapper_list(struct block_store *base, const char *prefix, const char *after,
			block_store_entry_fn *fn, void *arg, struct reterr *err)
{
	struct block_call call = {.method = BLOCK_LIST, .key = prefix, .fn = fn, .arg = arg};
	/* This may cut AFTER. No key is longer, so the same keys are greater than it. */
	(void)snprintf(call.after, sizeof(call.after), "%s", after);
	return around(base, &call, err);
}

static int wrapper_delete(struct block_store *base, const char *key, struct reterr *err)
{
	struct block_call call = {.method = BLOCK_DELETE, .key = key};
	return around(base, &call, err);
}

static int wrapper_delete_all(struct block_store *base, const char *const *keys, size_t count,
			      struct reterr *err)
{
	struct block_call call = {.method = BLOCK_DELETE_ALL, .keys = keys, .size = count};
	return around(base, &call, err);
}

static int wrapper_check_write(struct block_store *base, struct reterr *err)
{
	return block_store_check_write(wrapper_of(base)->below, err);
}

static int ask(struct block_store *base, struct block_call *call, struct reterr *err)
{
	struct block_wrapper *wrapper = wrapper_of(base);
	call->method = BLOCK_HEAD;
	return wrapper->ops->takes_questions ? around(base, call, err)
					     : block_wrapper_pass(wrapper, call, err);
}

static int ask_foreign(struct block_store *store, const struct block_call *, struct reterr *err)
{
	return block_store_has_foreign(store, err);
}

static int wrapper_has_foreign(struct block_store *base, struct reterr *err)
{
	return ask(base, &(struct block_call){.ask = ask_foreign}, err);
}

static int ask_question(struct block_store *store, const struct block_call *call,
			struct reterr *err)
{
	return block_store_inspect(store, call->question, call->ret_answer, err);
}

static int wrapper_inspect(struct block_store *base, enum block_question question, int64_t *ret,
			   struct reterr *err)
{
	struct block_call call = {.ask = ask_question, .question = question, .ret_answer = ret};
	return ask(base, &call, err);
}

static void wrapper_status(struct block_store *base, struct block_store_status *ret)
{
	struct block_wrapper *wrapper = wrapper_of(base);
	*ret = (struct block_store_status){};
	block_store_status(wrapper->below, ret);
	if (wrapper->ops->status)
		wrapper->ops->status(wrapper, ret);
}

static void wrapper_end_backoff(struct block_store *base)
{
	block_store_end_backoff(wrapper_of(base)->below);
}

static void wrapper_stop(struct block_store *base)
{
	struct block_wrapper *wrapper = wrapper_of(base);
	if (wrapper->ops->stop)
		wrapper->ops->stop(wrapper);
	block_store_stop(wrapper->below);
}

static void wrapper_free(struct block_store *base)
{
	struct block_wrapper *wrapper = wrapper_of(base);
	if (wrapper->ops->done)
		wrapper->ops->done(wrapper);
	block_store_free(wrapper->below);
	free(wrapper);
}

static const struct block_store_ops wrapper_ops = {
	.name = "wrapper",
	.put = wrapper_put,
	.replace = wrapper_replace,
	.get = wrapper_get,
	.get_range = wrapper_get_range,
	.get_chunks = wrapper_get_chunks,
	.head = wrapper_head,
	.list = block_list_by_entries,
	.list_entries = wrapper_list,
	.delete = wrapper_delete,
	.delete_all = wrapper_delete_all,
	.check_write = wrapper_check_write,
	.has_foreign = wrapper_has_foreign,
	.inspect = wrapper_inspect,
	.end_backoff = wrapper_end_backoff,
	.status = wrapper_status,
	.stop = wrapper_stop,
	.free = wrapper_free,
};

void *block_wrapper_new(size_t size, const struct block_wrapper_ops *ops, struct block_store *below)
{
	struct block_wrapper *wrapper = calloc(1, size);
	if (wrapper)
		*wrapper = (struct block_wrapper){
			.base.ops = &wrapper_ops, .ops = ops, .below = below};
	else
		block_store_free(below);
	return wrapper;
}

struct block_wrapper *block_wrapper_find(struct block_store *store,
					 const struct block_wrapper_ops *ops)
{
	for (; store->ops == &wrapper_ops; store = wrapper_of(store)->below)
		if (wrapper_of(store)->ops == ops)
			return wrapper_of(store);
	return nullptr;
}
