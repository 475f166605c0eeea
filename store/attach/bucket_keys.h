/* Finds out what a bucket needs, and opens it with a secret. */
#ifndef PROTOFS_STORE_ATTACH_BUCKET_KEYS_H
#define PROTOFS_STORE_ATTACH_BUCKET_KEYS_H

#include "cloud/keys/key_ring.h"
#include "store/config/settings.h"

enum bucket_kind {
	BUCKET_EMPTY,
	BUCKET_PLAIN,
	BUCKET_COMPRESSED,
	BUCKET_ENCRYPTED,
	BUCKET_DAMAGED, /* it has objects of a filesystem, but no manifest tells their format */
};

/* What a bucket shows without a key. ID and RING are set if it is encrypted. */
struct bucket_survey {
	enum bucket_kind kind;
	struct key_id id;
	struct key_ring ring;
	struct reterr damage; /* for BUCKET_DAMAGED */
	struct reterr
		ring_error; /* why RING is unread, which no recovery key minds; code 0: it is read */
};

/* Ignores the format in SETTINGS. Unless PATIENT, it gives up retrying within a second. */
[[nodiscard]] int bucket_keys_survey(const struct settings *settings, bool patient,
				     struct bucket_survey *ret, struct reterr *err);
/* Returns the enum bucket_kind, or -errno. Not patient. */
[[nodiscard]] int bucket_keys_kind(const struct settings *settings, struct reterr *err);

/*
 * Finds the key with FOUND's ID from SECRET: a recovery key, or the passphrase of an object in FOUND.
 * Only a passphrase gives RET a key record. Forks, as key_object_unwrap(). -EKEYREJECTED the wrong
 * secret; -ENOKEY no key object; -EINVAL a malformed recovery key.
 */
[[nodiscard]] int bucket_keys_unlock(const struct bucket_survey *found, struct slice secret,
				     struct bucket_format *ret, struct reterr *err);

/*
 * Completes the FORMAT of bucket_keys_unlock() with the key record and the compression, from
 * authenticated objects of the bucket in SETTINGS. -EKEYREJECTED the passphrase is retired.
 */
[[nodiscard]] int bucket_keys_confirm(const struct settings *settings, const struct key_ring *ring,
				      struct slice secret, struct bucket_format *format,
				      struct reterr *err);

#endif
