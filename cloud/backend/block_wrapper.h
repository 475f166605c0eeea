/*
 * The base of block store decorators such as counting, retrying and verifying.
 *
 * Every method call is packed into a struct block_call, so a wrapper implements one function,
 * AROUND, which may pass the call down any number of times.
 */
#ifndef PROTOFS_CLOUD_BACKEND_BLOCK_WRAPPER_H
#define PROTOFS_CLOUD_BACKEND_BLOCK_WRAPPER_H

#include <protofs/block_store.h>

enum block_method {
	BLOCK_PUT,
	BLOCK_REPLACE,
	BLOCK_GET,
	BLOCK_GET_RANGE,
	BLOCK_HEAD,
	BLOCK_LIST,
	BLOCK_DELETE,
	BLOCK_DELETE_ALL,
};

/* One call of a method, with those arguments that the method has in struct block_store_ops. */
struct block_call {
	enum block_method method;
	const char *key;         /* or the prefix of a listing */
	const char *const *keys; /* SIZE of them */
	const void *source;
	void *target;
	size_t size;
	uint64_t offset, first_frame;
	size_t *ret_size;
	struct block_head *ret_head;
	struct chunk_sums *ret_sums; /* set if BLOCK_GET_RANGE stands for get_chunks */

	block_store_entry_fn *fn;
	void *arg;
	/* The last key passed to FN. A retried listing resumes after it. */
	char after[BLOCK_KEY_MAX + 1];
	bool ended; /* FN ended the listing; the remote did not fail */

	/* Set for has_foreign and inspect, which concern no object. It replaces METHOD. */
	int (*ask)(struct block_store *store, const struct block_call *call, struct reterr *err);
	enum block_question question;
	int64_t *ret_answer;
};

struct block_wrapper;

/* Only AROUND is required. Status, stop and free reach the store below automatically. */
struct block_wrapper_ops {
	int (*around)(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err);
	bool takes_questions; /* AROUND also gets the calls that have ASK */
	/* Adds to the STATUS of the store below. */
	void (*status)(struct block_wrapper *wrapper, struct block_store_status *status);
	void (*stop)(struct block_wrapper *wrapper);
	/* Releases what the wrapper holds, but not its memory. The store below still exists. */
	void (*done)(struct block_wrapper *wrapper);
};

/* Wrappers put this first in their own struct. */
struct block_wrapper {
	struct block_store base;
	const struct block_wrapper_ops *ops;
	struct block_store *below;
};

/* Returns a zeroed struct of SIZE bytes that begins with a wrapper, which owns BELOW. Without memory: nullptr, and BELOW is freed. */
void *block_wrapper_new(size_t size, const struct block_wrapper_ops *ops,
			struct block_store *below);

/* The wrapper with OPS among those at the top of the stack STORE, or nullptr. */
struct block_wrapper *block_wrapper_find(struct block_store *store,
					 const struct block_wrapper_ops *ops);

/* Makes CALL on the store below. */
[[nodiscard]] int block_wrapper_pass(struct block_wrapper *wrapper, struct block_call *call,
				     struct reterr *err);

#endif
