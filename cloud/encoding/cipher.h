/*
 * Seals the parts of one object: with AES-256-GCM under a key of that object alone or, without a
 * master key, with a checksum. Either way the tag binds a part to its number, the object's prefix
 * and the object's name.
 *
 * Every function can return -ENOMEM, or -EIO for another failure of OpenSSL.
 */
#ifndef PROTOFS_CLOUD_ENCODING_CIPHER_H
#define PROTOFS_CLOUD_ENCODING_CIPHER_H

#include "base/slice.h"
#include "cloud/cloud.h"

constexpr int CIPHER_SALT_SIZE = 32;
constexpr int CIPHER_TAG_SIZE = 16;
constexpr int CIPHER_CONTEXT_MAX = 256;

struct cipher;

/* MASTER is borrowed; nullptr: checksums only. */
[[nodiscard]] int cipher_new(const uint8_t *master, struct cipher **ret);
void cipher_free(struct cipher *cipher);

/* A fresh salt. If the random generator repeats itself, it still differs for another CONTENT. */
[[nodiscard]] int cipher_make_salt(const struct cipher *cipher, struct slice content,
				   uint8_t ret[static CIPHER_SALT_SIZE]);

/* Selects the object whose parts follow. PREFIX contains its salt. */
[[nodiscard]] int cipher_begin(struct cipher *cipher, struct slice prefix, const char *name);

/* Writes PLAIN and its tag to OUT, which may be where PLAIN is. Seal each PART only once. */
[[nodiscard]] int cipher_seal(struct cipher *cipher, uint32_t part, struct slice plain,
			      uint8_t *out);

/* SEALED has SIZE bytes and then the tag; OUT may be SEALED. -EBADMSG, and OUT is zeroed. */
[[nodiscard]] int cipher_open(struct cipher *cipher, uint32_t part, const uint8_t *sealed,
			      size_t size, uint8_t *out);

/* A MAC of the number and the host of a tombstone, which is not encrypted. */
[[nodiscard]] int cipher_tombstone_tag(const uint8_t *master, uint64_t n, const char *host,
				       struct hash *ret);

#endif
