/*
 * Linked into debug builds of the program, with --wrap=key_object_wrap. If PROTOFS_TEST_CHEAP_KEYS is set, new keys get
 * the lowest cost. scrypt takes half a second for each command otherwise.
 */
#include <stdlib.h>

#include "cloud/keys/key_object.h"

typeof(key_object_wrap) __real_key_object_wrap, __wrap_key_object_wrap;

int __wrap_key_object_wrap(const struct master_key *key, struct slice passphrase, unsigned cost,
			   bool compress, struct key_object *ret)
{
	if (getenv("PROTOFS_TEST_CHEAP_KEYS"))
		cost = KEY_COST_MIN;
	return __real_key_object_wrap(key, passphrase, cost, compress, ret);
}
