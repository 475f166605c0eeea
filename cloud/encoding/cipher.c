/* All cryptography of objects: HKDF-SHA256 and AES-256-GCM, both from OpenSSL. */
#include "cloud/encoding/cipher.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/rand.h>

#include "base/invariant.h"
#include "base/le.h"
#include "net/crypto_error.h"

constexpr int NONCE_SIZE = 12;

struct cipher {
	const uint8_t *master;
	EVP_CIPHER_CTX *gcm; /* with a master key: holds the object's key */
	struct hash context; /* without: the checksum of the object's prefix and name */
};

/* HKDF without a salt, since the master key is uniformly random. The info is LABEL, then CONTEXT. */
static int derive(const uint8_t *master, const char *label, struct slice context, uint8_t *out,
		  size_t size)
{
	EVP_PKEY_CTX *kdf = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, nullptr);
	uint8_t info[32 + CIPHER_CONTEXT_MAX];
	const size_t length = strlen(label);

	invariant(length + context.size < sizeof(info));
	memcpy(info, label, length + 1);
	if (context.size > 0)
		memcpy(info + length, context.data, context.size);
	bool done = kdf && EVP_PKEY_derive_init(kdf) > 0 &&
		    EVP_PKEY_CTX_set_hkdf_md(kdf, EVP_sha256()) > 0 &&
		    EVP_PKEY_CTX_set1_hkdf_key(kdf, master, CODEC_KEY_SIZE) > 0 &&
		    EVP_PKEY_CTX_add1_hkdf_info(kdf, info, (int)(length + context.size)) > 0 &&
		    EVP_PKEY_derive(kdf, out, &size) > 0;
	EVP_PKEY_CTX_free(kdf);
	return done ? 0 : crypto_error();
}

int codec_key_id(const uint8_t key[static CODEC_KEY_SIZE], uint8_t ret[static CODEC_KEY_ID_SIZE])
{
	return derive(key, "protofs 3 key id", (struct slice){}, ret, CODEC_KEY_ID_SIZE);
}

int cipher_tombstone_tag(const uint8_t *master, uint64_t n, const char *host, struct hash *ret)
{
	uint8_t context[CIPHER_CONTEXT_MAX];
	const size_t length = strnlen(host, sizeof(context) - sizeof(n));

	store_le64(context, n);
	memcpy(context + sizeof(n), host, length);
	return derive(master, "protofs 3 tombstone",
		      (struct slice){.data = context, .size = sizeof(n) + length}, ret->bytes,
		      sizeof(ret->bytes));
}

int cipher_new(const uint8_t *master, struct cipher **ret)
{
	struct cipher *cipher = calloc(1, sizeof(*cipher));
	if (!cipher)
		return -ENOMEM;
	cipher->master = master;
	if (master) {
		cipher->gcm = EVP_CIPHER_CTX_new();
		if (!cipher->gcm || EVP_CipherInit_ex(cipher->gcm, EVP_aes_256_gcm(), nullptr,
						      nullptr, nullptr, 1) != 1) {
			cipher_free(cipher);
			return crypto_error();
		}
	}
	*ret = cipher;
	return 0;
}

void cipher_free(struct cipher *cipher)
{
	if (cipher)
		EVP_CIPHER_CTX_free(cipher->gcm);
	free(cipher);
}

int cipher_make_salt(const struct cipher *cipher, struct slice content,
		     uint8_t ret[static CIPHER_SALT_SIZE])
{
	uint8_t seed[CIPHER_CONTEXT_MAX];

	invariant(content.size <= sizeof(seed) - CIPHER_SALT_SIZE);
	if (RAND_bytes(cipher->master ? seed : ret, CIPHER_SALT_SIZE) != 1)
		return crypto_error();
	if (!cipher->master)
		return 0;
	memcpy(seed + CIPHER_SALT_SIZE, content.data, content.size);
	return derive(cipher->master, "protofs 3 salt",
		      (struct slice){.data = seed, .size = CIPHER_SALT_SIZE + content.size}, ret,
		      CIPHER_SALT_SIZE);
}

int cipher_begin(struct cipher *cipher, struct slice prefix, const char *name)
{
	uint8_t bytes[CIPHER_CONTEXT_MAX], key[CODEC_KEY_SIZE];
	const struct slice context = {.data = bytes, .size = prefix.size + strlen(name)};

	invariant(context.size < sizeof(bytes));
	memcpy(bytes, prefix.data, prefix.size);
	memcpy(bytes + prefix.size, name, strlen(name) + 1);
	if (!cipher->master) {
		cipher->context = hash_of(context.data, context.size);
		return 0;
	}
	int r = derive(cipher->master, "protofs 3 object", context, key, sizeof(key));
	if (r == 0 && EVP_CipherInit_ex(cipher->gcm, nullptr, nullptr, key, nullptr, -1) != 1)
		r = crypto_error();
	OPENSSL_cleanse(key, sizeof(key));
	return r;
}

/* The tag of an object that is not encrypted. */
static struct hash checksum(const struct cipher *cipher, uint32_t part, const uint8_t *data,
			    size_t size)
{
	const struct hash inner = hash_of(data, size);
	uint8_t bytes[HASH_SIZE + 4 + HASH_SIZE];

	memcpy(bytes, cipher->context.bytes, HASH_SIZE);
	store_le32(bytes + HASH_SIZE, part);
	memcpy(bytes + HASH_SIZE + 4, inner.bytes, HASH_SIZE);
	return hash_of(bytes, sizeof(bytes));
}

/* Runs GCM over one part, up to its tag. */
static bool run_gcm(struct cipher *cipher, uint32_t part, bool encrypt, struct slice in,
		    uint8_t *out)
{
	uint8_t nonce[NONCE_SIZE] = {};
	int written;

	store_le32(nonce, part);
	return EVP_CipherInit_ex(cipher->gcm, nullptr, nullptr, nullptr, nonce, encrypt) == 1 &&
	       (in.size == 0 ||
		EVP_CipherUpdate(cipher->gcm, out, &written, in.data, (int)in.size) == 1);
}

int cipher_seal(struct cipher *cipher, uint32_t part, struct slice plain, uint8_t *out)
{
	uint8_t *tag = out + plain.size;
	int written;

	if (!cipher->master) {
		const struct hash sum = checksum(cipher, part, plain.data, plain.size);
		memmove(out, plain.data, plain.size);
		memcpy(tag, sum.bytes, CIPHER_TAG_SIZE);
		return 0;
	}
	bool done = run_gcm(cipher, part, true, plain, out) &&
		    EVP_CipherFinal_ex(cipher->gcm, tag, &written) == 1 &&
		    EVP_CIPHER_CTX_ctrl(cipher->gcm, EVP_CTRL_GCM_GET_TAG, CIPHER_TAG_SIZE, tag) ==
			    1;
	return done ? 0 : crypto_error();
}

int cipher_open(struct cipher *cipher, uint32_t part, const uint8_t *sealed, size_t size,
		uint8_t *out)
{
	uint8_t tag[CIPHER_TAG_SIZE];
	int r = 0, written;

	memcpy(tag, sealed + size, sizeof(tag));
	if (!cipher->master) {
		const struct hash sum = checksum(cipher, part, sealed, size);
		memmove(out, sealed, size);
		r = memcmp(sum.bytes, tag, sizeof(tag)) == 0 ? 0 : -EBADMSG;
	} else if (!run_gcm(cipher, part, false, (struct slice){.data = sealed, .size = size},
			    out) ||
		   EVP_CIPHER_CTX_ctrl(cipher->gcm, EVP_CTRL_GCM_SET_TAG, sizeof(tag), tag) != 1) {
		r = crypto_error();
	} else if (EVP_CipherFinal_ex(cipher->gcm, tag, &written) != 1) {
		r = -EBADMSG;
	}
	if (r < 0)
		memset(out, 0, size);
	return r;
}
