/*
 * A wrapper that checks each GET against the object's size and XXH3-128. A mismatch is retried
 * once, since it may have happened in transit; a second one is corruption. An object without
 * checksum metadata gets the checksum of its bytes: see cloud/read/manifest_verifier.c.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/hash.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"

constexpr int ATTEMPTS = 2;

static int verify(const char *key, const void *data, size_t size_max, struct block_head *head,
		  struct reterr *err)
{
	if (head->size > size_max)
		return reterr_set(err, -EBADMSG,
				  "%s: received %" PRIu64 " bytes, expected at most %zu", key,
				  head->size, size_max);
	struct hash hash = hash_of(data, (size_t)head->size);
	if (!head->recorded) {
		head->hash = hash;
		return 0;
	}
	if (hash_equal(&hash, &head->hash))
		return 0;
	char want[HASH_TEXT_LENGTH + 1], have[HASH_TEXT_LENGTH + 1];
	return reterr_set(err, -EBADMSG,
			  "%s is corrupt: XXH3-128 of its %" PRIu64 " bytes is %s, expected %s",
			  key, head->size, hash_format(&hash, have),
			  hash_format(&head->hash, want));
}

static int verifying_around(struct block_wrapper *wrapper, struct block_call *call,
			    struct reterr *err)
{
	if (call->method != BLOCK_GET)
		return block_wrapper_pass(wrapper, call, err);

	struct block_head head;
	int r = -EBADMSG;
	for (unsigned i = 0; i < ATTEMPTS && r == -EBADMSG; i++) {
		r = block_store_get(wrapper->below, call->key, call->target, call->size, &head,
				    err);
		if (r == 0)
			r = verify(call->key, call->target, call->size, &head, err);
	}
	if (r == 0)
		*call->ret_head = head;
	return r;
}

int block_store_verifying_new(struct block_store *below, struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = verifying_around};
	struct block_wrapper *wrapper = block_wrapper_new(sizeof(*wrapper), &ops, below);
	if (!wrapper)
		return -ENOMEM;
	*ret = &wrapper->base;
	return 0;
}
