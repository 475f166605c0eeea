/*
 * Compressed and encrypted objects. The input is tried as an object, then as a header and a chunk
 * with valid tags, which anybody can make without a cipher, and last as a plaintext to round-trip.
 */
#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/errors.h"
#include "cloud/encoding/object.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

constexpr char NAME[] = "owner";

/* Of an object with one chunk. */
constexpr int INPUT_MAX = 8192;
constexpr int HEADER_SIZE = 40;

static uint8_t stored[2 * INPUT_MAX], plain[OBJECT_CHUNK_SIZE];

static int decode(struct object_coder *coder, size_t size)
{
	struct object_header header;
	int r = object_open(coder, NAME, (struct slice){stored, size}, nullptr, &header);
	if (r == 0 && header.size <= sizeof(plain))
		r = object_decode(coder, NAME, &header, stored, size, plain, nullptr);
	invariant(r == 0 || r == -EBADMSG || r == -ENOKEY || r == -EKEYREJECTED ||
		  r == -ERR_WRONG_ENCODING || r == -EPROTONOSUPPORT || r == -ERR_DESTROYED);
	return r;
}

/* STORED begins with the prefix of an object that has one chunk. Returns the new object's size. */
static size_t forge(const uint8_t *master, const uint8_t *data, size_t size)
{
	const struct slice parts[] = {
		{data, HEADER_SIZE}, {data + HEADER_SIZE, size - HEADER_SIZE}, {data, 0}};
	struct cipher *cipher = nullptr;
	size_t at = OBJECT_PREFIX_SIZE;

	int r = cipher_new(master, &cipher);
	if (r == 0)
		r = cipher_begin(cipher, (struct slice){stored, at}, NAME);
	for (uint32_t i = 0; r == 0 && i < ARRAY_SIZE(parts); i++) {
		r = cipher_seal(cipher, i, parts[i], stored + at);
		at += parts[i].size + CIPHER_TAG_SIZE;
	}
	invariant(r == 0);
	cipher_free(cipher);
	return at;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const uint8_t salt[CIPHER_SALT_SIZE];

	if (size == 0 || size > INPUT_MAX)
		return 0;
	for (int encrypt = 0; encrypt < 2; encrypt++) {
		const struct codec_options options = {.encrypt = encrypt, .compress = true};
		struct object_coder *coder = nullptr;
		size_t written = 0;

		int r = object_coder_new(&options, &coder);
		invariant(r == 0);
		memcpy(stored, data, size);
		(void)decode(coder, size);
		r = object_encode(coder, NAME, (struct slice){data, size}, 0, salt, stored,
				  &written);
		invariant(r == 0 && written <= object_bound(size));
		r = decode(coder, written);
		invariant(r == 0 && memcmp(plain, data, size) == 0);
		if (size >= HEADER_SIZE)
			(void)decode(coder, forge(encrypt ? options.key : nullptr, data, size));
		object_coder_free(coder);
	}
	return 0;
}
