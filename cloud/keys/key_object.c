/*
 * A key object, 128 bytes (docs/internals/bucket-format.md has a test vector):
 *
 *   offset size
 *        0    8  magic "PFSKEY01"
 *        8   16  key ID
 *       24    1  cost: scrypt's N is 2^cost
 *       25    1  scrypt's r, 8
 *       26    1  scrypt's p, 1
 *       27    1  flags: 1 writers compress
 *       28    4  zeros
 *       32   32  salt, random
 *       64   32  the master key, encrypted with AES-256-GCM
 *       96   16  its tag, which also covers bytes 0 to 63
 *      112   16  the first half of the SHA-256 of bytes 0 to 111
 *
 * The cipher's key is scrypt(passphrase, salt). It encrypts one message, so the nonce is zero. The
 * checksum tells a damaged object from a wrong passphrase.
 */
#include "cloud/keys/key_object.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/rand.h>
#include <openssl/sha.h>

#include "base/compare.h"
#include "base/hex.h"
#include "base/invariant.h"
#include "cloud/cloud.h"
#include "net/crypto_error.h"

constexpr int AT_ID = 8;
constexpr int AT_COST = 24;
constexpr int AT_R = 25;
constexpr int AT_P = 26;
constexpr int AT_FLAGS = 27;
constexpr int AT_SALT = 32;
constexpr int AT_WRAPPED = 64;
constexpr int AT_TAG = 96;
constexpr int AT_SUM = 112;
constexpr int SALT_SIZE = 32;
constexpr int TAG_SIZE = 16;
constexpr int NONCE_SIZE = 12;
constexpr int WRAPPING_KEY_SIZE = 32;
constexpr int SCRYPT_R = 8;
constexpr int SCRYPT_P = 1;
constexpr int FLAG_COMPRESS = 1;

static_assert((int)MASTER_KEY_SIZE == (int)CODEC_KEY_SIZE, "the codec takes the master key");
static_assert((int)KEY_ID_SIZE == (int)CODEC_KEY_ID_SIZE, "the codec derives the key ID");

static const uint8_t magic[AT_ID] = {'P', 'F', 'S', 'K', 'E', 'Y', '0', '1'};

/* ---- Keys and their texts --------------------------------------------------------------------- */

int master_key_generate(struct master_key *ret)
{
	return RAND_priv_bytes(ret->bytes, sizeof(ret->bytes)) == 1 ? 0 : -EIO;
}

int master_key_id(const struct master_key *key, struct key_id *ret)
{
	return codec_key_id(key->bytes, ret->bytes);
}

bool key_id_equal(const struct key_id *a, const struct key_id *b)
{
	return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

char *key_id_format(const struct key_id *id, char text[static KEY_ID_TEXT_SIZE])
{
	return hex_format(id->bytes, sizeof(id->bytes), text);
}

char *recovery_key_format(const struct master_key *key, char text[static RECOVERY_KEY_TEXT_SIZE])
{
	memcpy(text, RECOVERY_KEY_PREFIX, sizeof(RECOVERY_KEY_PREFIX));
	(void)hex_format(key->bytes, sizeof(key->bytes), text + strlen(RECOVERY_KEY_PREFIX));
	return text;
}

bool recovery_key_has_prefix(struct slice text)
{
	return slice_starts_with(text, RECOVERY_KEY_PREFIX);
}

int recovery_key_parse(struct slice text, struct master_key *ret)
{
	const size_t length = strlen(RECOVERY_KEY_PREFIX);
	uint8_t bytes[RECOVERY_KEY_TEXT_SIZE] = {};
	size_t size = 0;
	int r = -EINVAL;

	for (size_t i = 0; i < text.size && size < sizeof(bytes); i++)
		if (isgraph(text.data[i]) && !strchr("\"'`", text.data[i]))
			bytes[size++] = (uint8_t)tolower(text.data[i]);
	if (!recovery_key_has_prefix((struct slice){.data = bytes, .size = size}))
		r = -ENOMSG;
	else if (size == RECOVERY_KEY_TEXT_SIZE - 1)
		r = hex_parse((const char *)bytes + length, size - length, ret->bytes,
			      sizeof(ret->bytes));
	OPENSSL_cleanse(bytes, sizeof(bytes));
	return r;
}

/* ---- Key objects ------------------------------------------------------------------------------ */

bool key_object_equal(const struct key_object *a, const struct key_object *b)
{
	return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

bool key_object_same_salt(const struct key_object *a, const struct key_object *b)
{
	return memcmp(a->bytes + AT_SALT, b->bytes + AT_SALT, SALT_SIZE) == 0;
}

const uint8_t *key_object_checksum(const struct key_object *object)
{
	return object->bytes + AT_SUM;
}

int key_object_set_checksum(uint8_t bytes[static KEY_OBJECT_SIZE])
{
	uint8_t sum[SHA256_DIGEST_LENGTH];

	if (!SHA256(bytes, AT_SUM, sum))
		return crypto_error();
	memcpy(bytes + AT_SUM, sum, KEY_CHECKSUM_SIZE);
	return 0;
}

int key_object_parse(struct slice in, struct key_object *ret)
{
	static const uint8_t zeros[AT_SALT - AT_FLAGS - 1];
	uint8_t sum[SHA256_DIGEST_LENGTH];

	if (in.size != KEY_OBJECT_SIZE)
		return -EBADMSG;
	if (!SHA256(in.data, AT_SUM, sum))
		return crypto_error();
	if (memcmp(sum, in.data + AT_SUM, KEY_CHECKSUM_SIZE) != 0)
		return -EBADMSG;
	if (memcmp(in.data, magic, sizeof(magic)) != 0 || in.data[AT_COST] < KEY_COST_MIN ||
	    in.data[AT_COST] > KEY_COST_MAX || in.data[AT_R] != SCRYPT_R ||
	    in.data[AT_P] != SCRYPT_P || in.data[AT_FLAGS] > FLAG_COMPRESS ||
	    memcmp(in.data + AT_FLAGS + 1, zeros, sizeof(zeros)) != 0)
		return -ENOTSUP;
	memcpy(ret->bytes, in.data, KEY_OBJECT_SIZE);
	memcpy(ret->id.bytes, in.data + AT_ID, KEY_ID_SIZE);
	ret->cost = in.data[AT_COST];
	ret->compress = in.data[AT_FLAGS] == FLAG_COMPRESS;
	return 0;
}

/* What the child process shares with its parent. */
struct derived {
	int result;
	uint8_t key[WRAPPING_KEY_SIZE];
};

static int run_scrypt(const uint8_t *object, struct slice passphrase,
		      uint8_t ret[static WRAPPING_KEY_SIZE])
{
	const uint64_t n = UINT64_C(1) << object[AT_COST];
	const uint64_t memory_max = 2 * n * 128 * SCRYPT_R;
	EVP_KDF *scrypt = EVP_KDF_fetch(nullptr, "SCRYPT", nullptr);

	if (!scrypt)
		return crypto_lacked_memory() ? -ENOMEM : -ENOSYS;
	EVP_KDF_free(scrypt);
	if (EVP_PBE_scrypt((const char *)passphrase.data, passphrase.size, object + AT_SALT,
			   SALT_SIZE, n, SCRYPT_R, SCRYPT_P, memory_max, ret,
			   WRAPPING_KEY_SIZE) != 1)
		return crypto_error();
	return 0;
}

static int derive(const uint8_t *object, struct slice passphrase,
		  uint8_t ret[static WRAPPING_KEY_SIZE])
{
	struct derived *derived = mmap(nullptr, sizeof(*derived), PROT_READ | PROT_WRITE,
				       MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (derived == MAP_FAILED)
		return -errno;
	derived->result = -ECHILD; /* stays if the child is killed */
	const pid_t child = fork();
	if (child < 0)
		derived->result = -errno;
	if (child == 0) {
		derived->result = run_scrypt(object, passphrase, derived->key);
		_exit(0);
	}
	while (child > 0 && waitpid(child, nullptr, 0) < 0 && errno == EINTR)
		continue;
	const int r = derived->result;
	memcpy(ret, derived->key, WRAPPING_KEY_SIZE);
	OPENSSL_cleanse(derived, sizeof(*derived));
	(void)munmap(derived, sizeof(*derived));
	return r;
}

/* Encrypts or decrypts a master key, and writes or checks the tag in OBJECT. */
static int run_cipher(bool encrypt, uint8_t *object, struct slice passphrase, const uint8_t *in,
		      uint8_t *out)
{
	static const uint8_t nonce[NONCE_SIZE];
	uint8_t key[WRAPPING_KEY_SIZE], rest[TAG_SIZE], *tag = object + AT_TAG;
	int size;

	int r = derive(object, passphrase, key);
	if (r < 0)
		return r;
	EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
	if (!cipher ||
	    !EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), nullptr, key, nonce, encrypt) ||
	    !EVP_CipherUpdate(cipher, nullptr, &size, object, AT_WRAPPED) ||
	    !EVP_CipherUpdate(cipher, out, &size, in, MASTER_KEY_SIZE) ||
	    (!encrypt && EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG_SIZE, tag) != 1))
		r = crypto_error();
	if (r == 0 && EVP_CipherFinal_ex(cipher, rest, &size) != 1)
		r = -EKEYREJECTED;
	if (r == 0 && encrypt &&
	    EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_SIZE, tag) != 1)
		r = crypto_error();
	EVP_CIPHER_CTX_free(cipher);
	OPENSSL_cleanse(key, sizeof(key));
	return r;
}

int key_object_wrap(const struct master_key *key, struct slice passphrase, unsigned cost,
		    bool compress, struct key_object *ret)
{
	uint8_t bytes[KEY_OBJECT_SIZE] = {};
	struct key_id id;

	invariant(cost >= KEY_COST_MIN && cost <= KEY_COST_MAX);
	int r = master_key_id(key, &id);
	if (r < 0)
		return r;
	memcpy(bytes, magic, sizeof(magic));
	memcpy(bytes + AT_ID, id.bytes, KEY_ID_SIZE);
	bytes[AT_COST] = (uint8_t)cost;
	bytes[AT_R] = SCRYPT_R;
	bytes[AT_P] = SCRYPT_P;
	bytes[AT_FLAGS] = compress ? FLAG_COMPRESS : 0;
	if (RAND_bytes(bytes + AT_SALT, SALT_SIZE) != 1)
		return -EIO;
	r = run_cipher(true, bytes, passphrase, key->bytes, bytes + AT_WRAPPED);
	if (r == 0)
		r = key_object_set_checksum(bytes);
	if (r < 0)
		return r;
	return key_object_parse((struct slice){.data = bytes, .size = sizeof(bytes)}, ret);
}

int key_object_unwrap(const struct key_object *object, struct slice passphrase,
		      struct master_key *ret)
{
	struct key_object copy = *object;
	struct master_key key;
	struct key_id id;

	int r = run_cipher(false, copy.bytes, passphrase, object->bytes + AT_WRAPPED, key.bytes);
	if (r == 0)
		r = master_key_id(&key, &id);
	if (r == 0 && !key_id_equal(&id, &object->id))
		r = -EKEYREJECTED;
	if (r == 0)
		*ret = key;
	OPENSSL_cleanse(&key, sizeof(key));
	return r;
}

int key_object_explain(int r, const char *action, unsigned cost, struct reterr *err)
{
	if (r == -ENOSYS)
		return reterr_set(
			err, r,
			"cannot %s: OpenSSL offers no scrypt, as in FIPS mode. Set passphrases on "
			"another machine, and pass the recovery key with --key-file here",
			action);
	if (r == -ENOMEM || r == -ECHILD)
		return reterr_set(err, r, "cannot %s, which takes %u MiB: %s", action,
				  (1U << cost) / 1024,
				  r == -ECHILD ? "the process was killed" : strerror(-r));
	return reterr_set(err, r, "cannot %s: %s", action,
			  r == -EAGAIN ? "the limit of processes is reached" : crypto_strerror(r));
}
