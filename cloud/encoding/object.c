/*
 * Encodes and decodes objects. Numbers are little-endian.
 *
 *    prefix   0  14  {"version":3} and a newline     header   0   8  size of the plaintext
 *            14   1  cipher: 0 none, 1 AES-256-GCM            8   8  first frame
 *            15   1  log2 of the chunk size                  16  16  XXH3-128 of the plaintext
 *            16  16  key ID                                  32   4  size of the padding
 *            32  32  salt                                    36  4n  size of each chunk, as stored
 *            64   4  n, the number of chunks
 *            68   4  checksum of the above
 *
 * The header is part 0, chunk i is part i + 1, and the padding is part n + 1. No byte of a part is
 * interpreted or decompressed before its tag has been verified.
 */
#include "cloud/encoding/object.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <zstd.h>
#include <zstd_errors.h>

#include "base/compare.h"
#include "base/hex.h"
#include "base/invariant.h"
#include "base/le.h"
#include "base/model/errors.h"
#include "net/crypto_error.h"

constexpr char MAGIC[] = "{\"version\":3}\n";

constexpr int AT_CIPHER = 14;
constexpr int AT_SHIFT = 15;
constexpr int AT_KEY_ID = 16;
constexpr int AT_SALT = 32;
constexpr int AT_COUNT = 64;
constexpr int AT_CHECK = 68;
constexpr int AT_FIRST_FRAME = 8;
constexpr int AT_HASH = 16;
constexpr int AT_PADDING = 32;
constexpr int AT_SIZES = 36;

constexpr int CHUNK_SHIFT = 17;
constexpr int LEVEL_DEFAULT = 1;
/* The size of a small compressed delta would tell too much about one write. */
constexpr int SECRET_DELTA_SIZE = 64 << 10;
/* See object_implied_size(). */
constexpr int BLOCK_UNIT = 64 << 10;
constexpr int BLOCK_MODULUS = 2048;
constexpr int DELTA_MODULUS = 64;
constexpr int DELTA_REMAINDER = 61;
constexpr int SHORT_MODULUS = 64;
constexpr int SHORT_REMAINDER = 62;

static_assert(OBJECT_CHUNK_SIZE == 1 << CHUNK_SHIFT, "the prefix states the chunk size");
static_assert(BLOCK_STORE_SIZE_MAX / BLOCK_UNIT * 2 <= BLOCK_MODULUS, "each size has a remainder");
static_assert(OBJECT_PREFIX_SIZE + AT_SIZES + 4 * OBJECT_CHUNKS_MAX + CIPHER_TAG_SIZE <=
		      OBJECT_START_SIZE,
	      "one request fetches any header");

struct object_coder {
	const struct codec_options *options;
	uint8_t key_id[CODEC_KEY_ID_SIZE];
	struct cipher *cipher;
	ZSTD_CCtx *compressor;
	ZSTD_DCtx *decompressor;
	uint8_t chunk[OBJECT_CHUNK_SIZE]; /* a chunk of which only a part is wanted */
};

int object_coder_new(const struct codec_options *options, struct object_coder **ret)
{
	struct object_coder *coder = calloc(1, sizeof(*coder));
	if (!coder)
		return -ENOMEM;
	coder->options = options;
	coder->compressor = ZSTD_createCCtx();
	coder->decompressor = ZSTD_createDCtx();
	int r = coder->compressor && coder->decompressor ? 0 : -ENOMEM;
	if (r == 0)
		r = cipher_new(options->encrypt ? options->key : nullptr, &coder->cipher);
	if (r == 0 && options->encrypt)
		r = codec_key_id(options->key, coder->key_id);
	if (r < 0) {
		object_coder_free(coder);
		return r;
	}
	*ret = coder;
	return 0;
}

void object_coder_free(struct object_coder *coder)
{
	if (!coder)
		return;
	cipher_free(coder->cipher);
	(void)ZSTD_freeCCtx(coder->compressor);
	(void)ZSTD_freeDCtx(coder->decompressor);
	free(coder);
}

/* ---- Sizes ---- */

static uint32_t chunks_of(uint64_t size)
{
	return (uint32_t)((size + OBJECT_CHUNK_SIZE - 1) / OBJECT_CHUNK_SIZE);
}

/* The plaintext bytes of chunk I. */
static size_t chunk_size(uint64_t size, size_t i)
{
	const uint64_t left = size - i * OBJECT_CHUNK_SIZE;
	return left < OBJECT_CHUNK_SIZE ? (size_t)left : OBJECT_CHUNK_SIZE;
}

static size_t header_size(size_t count)
{
	return AT_SIZES + 4 * count;
}

/* The size of an object without compression and padding. */
static size_t raw_size(size_t size)
{
	const size_t count = chunks_of(size);
	return OBJECT_PREFIX_SIZE + header_size(count) + size + (count + 2) * CIPHER_TAG_SIZE;
}

size_t object_bound(size_t size)
{
	return raw_size(size) + BLOCK_MODULUS;
}

/* Rounds up so that only the leading bits of SIZE remain (Padmé; Nikitin et al., PETS 2019). */
static size_t padme(size_t size)
{
	const int exponent = 63 - __builtin_clzll(size);
	const int kept = 32 - __builtin_clz((unsigned)exponent);
	const size_t mask = ((size_t)1 << (exponent - kept)) - 1;
	return (size + mask) & ~mask;
}

/*
 * A listing has only stored sizes, and a GET for each header would make a clone take hours. So the
 * padding makes the stored size tell the plaintext's. A truncated object is unlikely to pass.
 */
uint64_t object_implied_size(const struct block_key *key, uint64_t stored_size)
{
	uint64_t size = 0;
	if (key->kind == BLOCK_KEY_DELTA && stored_size % DELTA_MODULUS == DELTA_REMAINDER)
		size = key->to - key->from;
	if (key->kind == BLOCK_KEY_BLOCK && stored_size % 2 == 1)
		size = (stored_size % BLOCK_MODULUS + 1) / 2 * BLOCK_UNIT;
	return stored_size <= object_bound((size_t)size) ? size : 0;
}

bool object_implies_short_block(uint64_t stored_size)
{
	return stored_size > OBJECT_PREFIX_SIZE && stored_size % SHORT_MODULUS == SHORT_REMAINDER;
}

/* The least stored size from LEAST on that implies SIZE or, if none can, implies nothing. */
static size_t telling_size(const struct block_key *key, size_t size, size_t least)
{
	size_t modulus = 2, remainder = 0;
	if (key->kind == BLOCK_KEY_DELTA && size == key->to - key->from) {
		modulus = DELTA_MODULUS;
		remainder = DELTA_REMAINDER;
	} else if (key->kind == BLOCK_KEY_BLOCK && size > 0 && size % BLOCK_UNIT == 0) {
		modulus = BLOCK_MODULUS;
		remainder = size / BLOCK_UNIT * 2 - 1;
	} else if (key->kind == BLOCK_KEY_BLOCK) {
		modulus = SHORT_MODULUS;
		remainder = SHORT_REMAINDER;
	}
	return least + (remainder + modulus - least % modulus) % modulus;
}

/* ---- Encoding ---- */

static uint32_t prefix_checksum(const uint8_t *prefix)
{
	return (uint32_t)hash64_of(prefix, AT_CHECK);
}

bool object_carries_deltas(struct slice text)
{
	static const char member[] = ",\"carried\":[";
	return text.size > 0 && memmem(text.data, text.size, member, sizeof(member) - 1);
}

static bool may_be_one_write(const struct block_key *key, struct slice plain)
{
	if (key->kind == BLOCK_KEY_ROOT)
		return object_carries_deltas(plain);
	return key->kind == BLOCK_KEY_DELTA && plain.size < SECRET_DELTA_SIZE;
}

/* The zstd level for this object; 0: its chunks stay raw. */
static int level_for(const struct codec_options *options, const struct block_key *key,
		     struct slice plain)
{
	if (!options->compress || (options->encrypt && may_be_one_write(key, plain)))
		return 0;
	return options->level ? options->level : LEVEL_DEFAULT;
}

/* Writes the prefix to OUT, where the header's fields before AT_PADDING are in place already. */
static int write_prefix(struct object_coder *coder, uint32_t count, int level, const uint8_t *salt,
			uint8_t *out)
{
	uint8_t content[AT_PADDING + 8]; /* all that determines the bytes to be sealed */

	memcpy(out, MAGIC, sizeof(MAGIC));
	out[AT_CIPHER] = coder->options->encrypt;
	out[AT_SHIFT] = CHUNK_SHIFT;
	memcpy(out + AT_KEY_ID, coder->key_id, CODEC_KEY_ID_SIZE);
	memcpy(content, out + OBJECT_PREFIX_SIZE, AT_PADDING);
	store_le32(content + AT_PADDING, (uint32_t)level);
	store_le32(content + AT_PADDING + 4, ZSTD_versionNumber());
	int r = 0;
	if (salt)
		memcpy(out + AT_SALT, salt, CIPHER_SALT_SIZE);
	else
		r = cipher_make_salt(coder->cipher,
				     (struct slice){.data = content, .size = sizeof(content)},
				     out + AT_SALT);
	if (r < 0)
		return r;
	store_le32(out + AT_COUNT, count);
	store_le32(out + AT_CHECK, prefix_checksum(out));
	return 0;
}

/* Seals one chunk into OUT, compressed if that makes it shorter. Returns its size without the tag. */
static int write_chunk(struct object_coder *coder, uint32_t i, int level, struct slice chunk,
		       uint8_t *out)
{
	if (level != 0) {
		size_t size = ZSTD_compressCCtx(coder->compressor, out, chunk.size - 1, chunk.data,
						chunk.size, level);
		if (!ZSTD_isError(size))
			chunk = (struct slice){.data = out, .size = size};
		else if (ZSTD_getErrorCode(size) == ZSTD_error_memory_allocation)
			return -ENOMEM;
	}
	int r = cipher_seal(coder->cipher, i + 1, chunk, out);
	return r < 0 ? r : (int)chunk.size;
}

int object_encode(struct object_coder *coder, const char *name, struct slice plain,
		  uint64_t first_frame, const uint8_t *salt, uint8_t *out, size_t *ret_size)
{
	struct block_key key;
	invariant(plain.size <= BLOCK_STORE_SIZE_MAX);
	if (block_key_parse(name, &key) < 0)
		return -EINVAL;
	const uint32_t count = chunks_of(plain.size);
	const int level = level_for(coder->options, &key, plain);
	const struct hash hash = hash_of(plain.data, plain.size);
	uint8_t *header = out + OBJECT_PREFIX_SIZE;

	store_le64(header, plain.size);
	store_le64(header + AT_FIRST_FRAME,
		   first_frame < plain.size ? first_frame : BLOCK_NO_FRAME);
	memcpy(header + AT_HASH, hash.bytes, HASH_SIZE);
	int r = write_prefix(coder, count, level, salt, out);
	if (r == 0)
		r = cipher_begin(coder->cipher,
				 (struct slice){.data = out, .size = OBJECT_PREFIX_SIZE}, name);
	if (r < 0)
		return r;

	size_t at = OBJECT_PREFIX_SIZE + header_size(count) + CIPHER_TAG_SIZE;
	for (uint32_t i = 0; i < count; i++) {
		const struct slice chunk = {.data = plain.data + (size_t)i * OBJECT_CHUNK_SIZE,
					    .size = chunk_size(plain.size, i)};
		r = write_chunk(coder, i, level, chunk, out + at);
		if (r < 0)
			return r;
		store_le32(header + header_size(i), (uint32_t)r);
		at += (size_t)r + CIPHER_TAG_SIZE;
	}

	size_t total = coder->options->encrypt ? padme(at + CIPHER_TAG_SIZE) : at + CIPHER_TAG_SIZE;
	if (total > raw_size(plain.size))
		total = raw_size(plain.size);
	total = telling_size(&key, plain.size, total);
	const struct slice padding = {.data = out + at, .size = total - at - CIPHER_TAG_SIZE};
	memset(out + at, 0, padding.size);
	store_le32(header + AT_PADDING, (uint32_t)padding.size);
	r = cipher_seal(coder->cipher, count + 1, padding, out + at);
	if (r == 0)
		r = cipher_seal(coder->cipher, 0,
				(struct slice){.data = header, .size = header_size(count)}, header);
	if (r == 0)
		*ret_size = total;
	return r;
}

/* ---- The format ---- */

bool object_is_plain_manifest(struct slice start)
{
	static const char key[] = "{\"version\":";
	size_t at = strlen(key);

	if (!slice_starts_with(start, key))
		return false;
	while (at < start.size && start.data[at] >= '0' && start.data[at] <= '9')
		at++;
	return at > strlen(key) &&
	       slice_starts_with((struct slice){start.data + at, start.size - at}, ",\"n\":");
}

int object_format(struct slice start, struct codec_format *ret)
{
	/* The checksum keeps a damaged key ID from passing for another key. */
	if (start.size >= OBJECT_PREFIX_SIZE && slice_starts_with(start, MAGIC) &&
	    load_le32(start.data + AT_CHECK) == prefix_checksum(start.data)) {
		if (start.data[AT_CIPHER] > 1 || start.data[AT_SHIFT] != CHUNK_SHIFT)
			return -EPROTONOSUPPORT;
		ret->kind = start.data[AT_CIPHER] ? CODEC_ENCRYPTED : CODEC_COMPRESSED;
		memcpy(ret->key_id, start.data + AT_KEY_ID, CODEC_KEY_ID_SIZE);
		return 0;
	}
	if (slice_starts_with(start, "{\"version\":1000,"))
		return -ERR_DESTROYED;
	if (!object_is_plain_manifest(start))
		return -EBADMSG;
	*ret = (struct codec_format){.kind = CODEC_PLAIN};
	return 0;
}

int object_refuse_tombstone(struct reterr *err)
{
	return reterr_set(
		err, -ERR_DESTROYED,
		"this filesystem is being destroyed. If that was interrupted, repeat `protofs destroy URL`");
}

static int refuse_key(const char *name, const uint8_t *theirs, const uint8_t *ours,
		      struct reterr *err)
{
	char one[2 * CODEC_KEY_ID_SIZE + 1], other[sizeof(one)];

	(void)hex_format(theirs, CODEC_KEY_ID_SIZE, one);
	if (!ours)
		return reterr_set(err, -ENOKEY,
				  "%s is encrypted (key ID %s), and no key was given: specify the "
				  "bucket's key file or passphrase",
				  name, one);
	return reterr_set(err, -EKEYREJECTED,
			  "wrong key: %s is encrypted with key ID %s, not %s: check the URL and "
			  "the key. A new or restored store needs an empty prefix",
			  name, one, hex_format(ours, CODEC_KEY_ID_SIZE, other));
}

/* KEY_ID is that of OPTIONS. */
static int check_format(const struct codec_options *options, const uint8_t *key_id,
			const char *name, const struct codec_format *found, struct reterr *err)
{
	const bool compressed = found->kind == CODEC_COMPRESSED;

	if (found->kind == CODEC_ENCRYPTED && !options->encrypt)
		return refuse_key(name, found->key_id, nullptr, err);
	if (found->kind == CODEC_ENCRYPTED)
		return memcmp(found->key_id, key_id, CODEC_KEY_ID_SIZE) == 0
			       ? 0
			       : refuse_key(name, found->key_id, key_id, err);
	if (options->encrypt)
		return reterr_set(
			err, -EKEYREJECTED,
			"%s is not encrypted, and a store with a key accepts no "
			"plaintext: check the URL. A new or restored store needs an empty prefix",
			name);
	if (compressed == options->compress)
		return 0;
	return reterr_set(err, -ERR_WRONG_ENCODING,
			  "%s is %scompressed, unlike this store's objects, and formats cannot be "
			  "mixed: check the URL",
			  name, compressed ? "" : "not ");
}

int object_refuse_encoded(const char *name, struct slice start, struct reterr *err)
{
	const struct codec_options plain = {.encrypt = false};
	const uint8_t no_key_id[CODEC_KEY_ID_SIZE] = {};
	struct codec_format format;

	return object_format(start, &format) < 0
		       ? 0
		       : check_format(&plain, no_key_id, name, &format, err);
}

/* ---- Decoding ---- */

/* Explains R, which is -EBADMSG, -ENOMEM or -EIO. */
static int fail(int r, const char *name, const char *what, struct reterr *err)
{
	if (r == -ENOMEM || r == -EIO)
		return reterr_set(err, r, "cannot decode %s: %s", name, crypto_strerror(r));
	return reterr_set(err, -EBADMSG, "%s is corrupt: %s", name, what);
}

static int begin(struct object_coder *coder, const uint8_t *prefix, const char *name)
{
	return cipher_begin(coder->cipher,
			    (struct slice){.data = prefix, .size = OBJECT_PREFIX_SIZE}, name);
}

/* Without a cipher anybody can make a valid tag, so every size is checked. */
static int parse_header(const uint8_t *bytes, struct object_header *header)
{
	size_t at = OBJECT_PREFIX_SIZE + header_size(header->count) + CIPHER_TAG_SIZE;

	header->size = load_le64(bytes);
	header->first_frame = load_le64(bytes + AT_FIRST_FRAME);
	memcpy(header->hash.bytes, bytes + AT_HASH, HASH_SIZE);
	if (header->size > BLOCK_STORE_SIZE_MAX || chunks_of(header->size) != header->count ||
	    (header->first_frame >= header->size && header->first_frame != BLOCK_NO_FRAME))
		return -EBADMSG;
	for (uint32_t i = 0; i < header->count; i++) {
		const size_t size = load_le32(bytes + header_size(i));
		if (size == 0 || size > chunk_size(header->size, i))
			return -EBADMSG;
		header->offsets[i] = (uint32_t)at;
		at += size + CIPHER_TAG_SIZE;
	}
	header->offsets[header->count] = (uint32_t)at;
	const uint64_t total = (uint64_t)at + load_le32(bytes + AT_PADDING) + CIPHER_TAG_SIZE;
	header->stored_size = (uint32_t)total;
	return total <= object_bound((size_t)header->size) ? 0 : -EBADMSG;
}

int object_open(struct object_coder *coder, const char *name, struct slice start,
		struct reterr *err, struct object_header *ret)
{
	struct object_header header = {.count = 0};
	uint8_t bytes[OBJECT_START_SIZE];
	struct codec_format format;

	int r = object_format(start, &format);
	if (r == -ERR_DESTROYED)
		return object_refuse_tombstone(err);
	if (r == -EPROTONOSUPPORT)
		return reterr_set(err, r, "%s has an unknown format: use a newer protofs", name);
	if (r < 0)
		return fail(r, name, "its prefix is not valid", err);
	r = check_format(coder->options, coder->key_id, name, &format, err);
	if (r < 0)
		return r;
	memcpy(header.prefix, start.data, OBJECT_PREFIX_SIZE);
	header.count = load_le32(start.data + AT_COUNT);
	if (header.count > OBJECT_CHUNKS_MAX ||
	    start.size < OBJECT_PREFIX_SIZE + header_size(header.count) + CIPHER_TAG_SIZE)
		return fail(-EBADMSG, name, "its header is incomplete", err);
	r = begin(coder, header.prefix, name);
	if (r == 0)
		r = cipher_open(coder->cipher, 0, start.data + OBJECT_PREFIX_SIZE,
				header_size(header.count), bytes);
	if (r == 0)
		r = parse_header(bytes, &header);
	if (r < 0)
		return fail(r, name, "its header fails verification", err);
	*ret = header;
	return 0;
}

void object_locate(const struct object_header *header, uint64_t offset, size_t size,
		   size_t *ret_from, size_t *ret_to)
{
	invariant(size > 0 && offset + size <= header->size);
	*ret_from = header->offsets[offset / OBJECT_CHUNK_SIZE];
	*ret_to = header->offsets[chunks_of(offset + size)];
}

/* Decodes all of chunk I into OUT. */
static int read_chunk(struct object_coder *coder, const struct object_header *header, uint32_t i,
		      uint8_t *sealed, uint8_t *out)
{
	const size_t stored = header->offsets[i + 1] - header->offsets[i] - CIPHER_TAG_SIZE;
	const size_t size = chunk_size(header->size, i);

	int r = cipher_open(coder->cipher, i + 1, sealed, stored, stored == size ? out : sealed);
	if (r < 0 || stored == size)
		return r;
	const size_t got = ZSTD_decompressDCtx(coder->decompressor, out, size, sealed, stored);
	if (ZSTD_getErrorCode(got) == ZSTD_error_memory_allocation)
		return -ENOMEM;
	return got == size ? 0 : -EBADMSG;
}

int object_decode_range(struct object_coder *coder, const char *name,
			const struct object_header *header, uint8_t *stored, uint64_t offset,
			size_t size, void *out, struct reterr *err)
{
	const uint32_t first = (uint32_t)(offset / OBJECT_CHUNK_SIZE);
	size_t done = 0;

	int r = begin(coder, header->prefix, name);
	for (uint32_t i = first; r == 0 && done < size; i++) {
		const size_t whole = chunk_size(header->size, i);
		const size_t skip = (size_t)((offset + done) % OBJECT_CHUNK_SIZE);
		const size_t wanted = whole - skip < size - done ? whole - skip : size - done;
		uint8_t *target = (uint8_t *)out + done;

		r = read_chunk(coder, header, i,
			       stored + (header->offsets[i] - header->offsets[first]),
			       wanted == whole ? target : coder->chunk);
		if (r == 0 && wanted < whole)
			memcpy(target, coder->chunk + skip, wanted);
		done += wanted;
	}
	return r < 0 ? fail(r, name, "a chunk fails verification", err) : 0;
}

int object_decode(struct object_coder *coder, const char *name, const struct object_header *header,
		  uint8_t *stored, size_t size, void *out, struct reterr *err)
{
	if (size != header->stored_size)
		return fail(-EBADMSG, name, "its length does not match its header", err);
	int r = object_decode_range(coder, name, header, stored + header->offsets[0], 0,
				    (size_t)header->size, out, err);
	if (r < 0)
		return r;
	const size_t at = header->offsets[header->count];
	r = cipher_open(coder->cipher, header->count + 1, stored + at, size - at - CIPHER_TAG_SIZE,
			stored + at);
	if (r < 0)
		return fail(r, name, "its padding fails verification", err);
	const struct hash hash = hash_of(out, (size_t)header->size);
	return hash_equal(&hash, &header->hash)
		       ? 0
		       : fail(-EBADMSG, name, "its checksum does not match", err);
}
