/* The tests use only the methods of a block store, so they apply to every backend. */
#include "cloud/backend/probe.h"

#include <errno.h>
#include <string.h>

#include "cloud/backend/block_key.h"

static char *key_of_probe(uint64_t n, char text[static BLOCK_KEY_MAX + 1])
{
	return block_key_format(&(struct block_key){.kind = BLOCK_KEY_PROBE, .position = n}, text);
}

/* Returns 1 if TEXT was stored, and 0 if KEY exists. */
static int try_put(struct block_store *stored, const char *key, const char *text,
		   struct reterr *err)
{
	struct reterr why = {};

	const int r = block_store_put(stored, key, text, strlen(text), BLOCK_NO_FRAME, &why);
	if (r == 0 || r == -EEXIST)
		return r == 0;
	if (err)
		*err = why;
	return r;
}

int probe_conditional_put(struct block_store *stored, struct reterr *err)
{
	struct block_store_status status;
	char key[BLOCK_KEY_MAX + 1];
	struct uuid random;

	block_store_status(stored, &status);
	if (!status.unproven)
		return status.conditional;
	/* With a shared key, another machine could delete the object between the two puts. */
	int r = uuid_random(&random);
	if (r < 0)
		return reterr_set(err, r, "cannot generate a random name");
	(void)key_of_probe(hash64_of(&random, sizeof(random)) % BLOCK_KEY_POSITION_MAX, key);
	r = try_put(stored, key, "first", err);
	if (r < 0)
		return r;
	r = try_put(stored, key, "second", err);
	(void)block_store_delete(stored, key, nullptr); /* a leftover is harmless */
	/* If the server has rejected the condition, it was the backend that refused the put. */
	block_store_status(stored, &status);
	return r < 0 ? r : r == 0 && status.conditional;
}

int probe_delete(struct block_store *stored, struct reterr *err)
{
	const struct uuid none = {{}};
	char key[BLOCK_KEY_MAX + 1];

	/* Permissions can depend on the prefix. No filesystem has these two keys. */
	int r = block_store_delete(stored, block_key_of_manifest(0, key), err);
	if (r == 0)
		r = block_store_delete(stored, block_key_of_block(&none, 0, key), err);
	/* Retention protects only objects that exist. With a fixed key, at most one is left. */
	if (r == 0)
		r = try_put(stored, key_of_probe(0, key), "probe", err);
	return r < 0 ? r : block_store_delete(stored, key, err);
}
