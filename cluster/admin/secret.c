/* The key is the SHA-256 of the file's text. A proof is HMAC(HMAC(key, purpose), data), halved. */
#include "cluster/admin/secret.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/io.h"
#include "base/text/utf8.h"
#include "net/crypto_error.h"

constexpr int FILE_SIZE_MAX = 4096;

static struct slice trim(struct slice text)
{
	utf8_skip_mark(&text);
	for (; text.size > 0 && isspace(text.data[0]); text.size--)
		text.data++;
	while (text.size > 0 && isspace(text.data[text.size - 1]))
		text.size--;
	return text;
}

int secret_read(const char *path, struct secret *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf file = {.max = FILE_SIZE_MAX};

	int r = io_read_file(AT_FDCWD, path, &file);
	if (r < 0)
		return reterr_set(err, r, "cannot read the secret file '%.300s': %s", path,
				  strerror(-r));
	const struct slice text = trim(buf_slice(&file));
	if (text.size < SECRET_LENGTH_MIN)
		return reterr_set(err, -EINVAL,
				  "the secret in '%.300s' has fewer than %d characters: generate "
				  "one with `openssl rand -hex 32`",
				  path, (int)SECRET_LENGTH_MIN);
	if (SHA256(text.data, text.size, ret->key))
		return 0;
	const int code = crypto_error();
	return reterr_set(err, code, "cannot hash the secret: %s", crypto_strerror(code));
}

int secret_prove(const struct secret *secret, enum secret_purpose purpose, struct slice data,
		 uint8_t ret[static SECRET_PROOF_SIZE])
{
	const uint8_t label = (uint8_t)purpose;
	uint8_t key[SHA256_DIGEST_LENGTH], proof[SHA256_DIGEST_LENGTH];

	if (!HMAC(EVP_sha256(), secret->key, sizeof(secret->key), &label, 1, key, nullptr) ||
	    !HMAC(EVP_sha256(), key, sizeof(key), data.data, data.size, proof, nullptr))
		return crypto_error();
	memcpy(ret, proof, SECRET_PROOF_SIZE);
	return 0;
}

bool secret_verify(const struct secret *secret, enum secret_purpose purpose, struct slice data,
		   const uint8_t proof[static SECRET_PROOF_SIZE])
{
	uint8_t expected[SECRET_PROOF_SIZE];

	return secret && secret_prove(secret, purpose, data, expected) == 0 &&
	       CRYPTO_memcmp(expected, proof, sizeof(expected)) == 0;
}
