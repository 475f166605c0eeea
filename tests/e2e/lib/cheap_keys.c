/*
 * Linked into the program under AddressSanitizer, with --wrap=key_object_wrap: new keys get the lowest cost. scrypt takes half
 * a second for each command otherwise, in a library that the sanitizer does not check.
 */
#include "cloud/keys/key_object.h"

__typeof__(key_object_wrap) __real_key_object_wrap, __wrap_key_object_wrap;

int __wrap_key_object_wrap(const struct master_key *key, struct slice passphrase, unsigned cost,
			   bool compress, struct key_object *ret)
{
	(void)cost;
	return __real_key_object_wrap(key, passphrase, KEY_COST_MIN, compress, ret);
}
