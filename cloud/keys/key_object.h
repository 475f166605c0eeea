/*
 * The two forms in which a master key leaves a store: a key object, which wraps it under a
 * passphrase, and a recovery key, which is the key itself as text.
 */
#ifndef PROTOFS_CLOUD_KEYS_KEY_OBJECT_H
#define PROTOFS_CLOUD_KEYS_KEY_OBJECT_H

#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"

#define RECOVERY_KEY_PREFIX "protofs-key-"

constexpr int MASTER_KEY_SIZE = 32;
constexpr int KEY_ID_SIZE = 16;
constexpr int KEY_ID_TEXT_SIZE = 2 * KEY_ID_SIZE + 1;
constexpr int KEY_OBJECT_SIZE = 128;
constexpr int KEY_CHECKSUM_SIZE = 16;
constexpr int RECOVERY_KEY_TEXT_SIZE = sizeof(RECOVERY_KEY_PREFIX) + (size_t)2 * MASTER_KEY_SIZE;
/* scrypt's N is 2^cost, and it takes 2^cost KiB. */
constexpr int KEY_COST_MIN = 14;
constexpr int KEY_COST_DEFAULT = 17;
constexpr int KEY_COST_MAX = 20;

struct master_key {
	uint8_t bytes[MASTER_KEY_SIZE];
};

/* Public: every object of an encrypted bucket shows it. */
struct key_id {
	uint8_t bytes[KEY_ID_SIZE];
};

struct key_object {
	uint8_t bytes[KEY_OBJECT_SIZE];
	/* Parsed from BYTES. key_object_unwrap() or a key record authenticates them. */
	struct key_id id;
	unsigned cost;
	bool compress; /* the store that made it compresses, and so do its clones */
};

/* -EIO OpenSSL failed. */
[[nodiscard]] int master_key_generate(struct master_key *ret);
[[nodiscard]] int master_key_id(const struct master_key *key, struct key_id *ret);

bool key_id_equal(const struct key_id *a, const struct key_id *b);
char *key_id_format(const struct key_id *id, char text[static KEY_ID_TEXT_SIZE]);

char *recovery_key_format(const struct master_key *key, char text[static RECOVERY_KEY_TEXT_SIZE]);
/* Whether TEXT begins exactly as a recovery key is printed. No passphrase does. */
bool recovery_key_has_prefix(struct slice text);
/* Ignores case, white space, quotes and non-ASCII bytes. -ENOMSG no prefix; -EINVAL malformed. */
[[nodiscard]] int recovery_key_parse(struct slice text, struct master_key *ret);

bool key_object_equal(const struct key_object *a, const struct key_object *b);
/* Each wrapping has a new salt, so of two different objects with one salt, one was edited. */
bool key_object_same_salt(const struct key_object *a, const struct key_object *b);
/* The last field, of KEY_CHECKSUM_SIZE bytes. It identifies OBJECT. */
const uint8_t *key_object_checksum(const struct key_object *object);

/* Computes the last field of a key object from the others. -ENOMEM; -EIO. */
[[nodiscard]] int key_object_set_checksum(uint8_t bytes[static KEY_OBJECT_SIZE]);
/* -EBADMSG damaged; -ENOTSUP a newer format, or a cost out of bounds. */
[[nodiscard]] int key_object_parse(struct slice in, struct key_object *ret);

/*
 * These two run scrypt in a child process, so that its memory never counts for a caller that goes
 * on to be the daemon. No other thread may be inside OpenSSL. -ENOSYS OpenSSL has no scrypt;
 * -ECHILD the child was killed; -EAGAIN no process could be started; -ENOMEM; -EIO.
 */
[[nodiscard]] int key_object_wrap(const struct master_key *key, struct slice passphrase,
				  unsigned cost, bool compress, struct key_object *ret);
/* -EKEYREJECTED another passphrase. */
[[nodiscard]] int key_object_unwrap(const struct key_object *object, struct slice passphrase,
				    struct master_key *ret);
/* Explains one of those errors, other than -EKEYREJECTED, as "cannot ACTION". Returns R. */
int key_object_explain(int r, const char *action, unsigned cost, struct reterr *err);

#endif
