/*
 * The bytes of a compressed or encrypted object; docs/internals/bucket-format.md specifies them.
 *
 *    prefix | header, tag | chunk 0, tag | ... | chunk n-1, tag | padding, tag
 *
 * Nothing here does I/O. A struct object_coder serves one thread at a time.
 */
#ifndef PROTOFS_CLOUD_ENCODING_OBJECT_H
#define PROTOFS_CLOUD_ENCODING_OBJECT_H

#include "base/slice.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/encoding/cipher.h"

constexpr int OBJECT_CHUNK_SIZE = 128 << 10;
constexpr int OBJECT_CHUNKS_MAX = BLOCK_STORE_SIZE_MAX / OBJECT_CHUNK_SIZE;
constexpr int OBJECT_PREFIX_SIZE = 72;
constexpr int OBJECT_START_SIZE = 4096; /* this much of an object holds its prefix and its header */

/* An authenticated header, with what it takes to open the chunks. */
struct object_header {
	uint8_t prefix[OBJECT_PREFIX_SIZE];
	uint64_t size, first_frame; /* of the plaintext */
	struct hash hash;
	uint32_t count;
	/* Where each chunk starts in the object; the last entry is where the padding does. */
	uint32_t offsets[OBJECT_CHUNKS_MAX + 1];
	uint32_t stored_size;
};

struct object_coder;

/* OPTIONS are borrowed until the coder is freed. -ENOMEM; -EIO. */
[[nodiscard]] int object_coder_new(const struct codec_options *options, struct object_coder **ret);
void object_coder_free(struct object_coder *coder);

/* No object with SIZE bytes of plaintext is longer than this. */
size_t object_bound(size_t size);

/*
 * Writes object NAME to OUT, which has room for object_bound(). SALT is nullptr except in test
 * vectors. -ENOMEM; -EIO.
 */
[[nodiscard]] int object_encode(struct object_coder *coder, const char *name, struct slice plain,
				uint64_t first_frame, const uint8_t *salt, uint8_t *out,
				size_t *ret_size);

/* Whether START begins a manifest of any format that is neither compressed nor encrypted. */
bool object_is_plain_manifest(struct slice start);
/*
 * The format that an object's first bytes claim. Only a manifest can be told to be plain. -EBADMSG;
 * -EPROTONOSUPPORT an unknown cipher or chunk size; -ERR_DESTROYED a tombstone (destroy/destroy.h).
 */
[[nodiscard]] int object_format(struct slice start, struct codec_format *ret);
/* Explains and returns that -ERR_DESTROYED. */
int object_refuse_tombstone(struct reterr *err);

/* For a reader of plain objects: -ENOKEY or -ERR_WRONG_ENCODING if NAME is encoded, otherwise 0. */
[[nodiscard]] int object_refuse_encoded(const char *name, struct slice start, struct reterr *err);

/* Whether TEXT, a manifest as protofs prints it, carries deltas. */
bool object_carries_deltas(struct slice text);

/* START is OBJECT_START_SIZE bytes, or all. -EBADMSG; -ENOMEM; -EIO; as block_store_codec_new(). */
[[nodiscard]] int object_open(struct object_coder *coder, const char *name, struct slice start,
			      struct reterr *err, struct object_header *ret);

/* The stored bytes [FROM, TO) that hold a range of the plaintext, which must not be empty. */
void object_locate(const struct object_header *header, uint64_t offset, size_t size,
		   size_t *ret_from, size_t *ret_to);

/* Decodes that range into OUT. STORED has the located bytes, and is overwritten. -EBADMSG; -ENOMEM; -EIO. */
[[nodiscard]] int object_decode_range(struct object_coder *coder, const char *name,
				      const struct object_header *header, uint8_t *stored,
				      uint64_t offset, size_t size, void *out, struct reterr *err);

/* The same for a whole object of SIZE stored bytes; every one of them is verified. */
[[nodiscard]] int object_decode(struct object_coder *coder, const char *name,
				const struct object_header *header, uint8_t *stored, size_t size,
				void *out, struct reterr *err);

/* The plaintext size that a block's or delta's stored size implies, or 0 if only its header tells. */
uint64_t object_implied_size(const struct block_key *key, uint64_t stored_size);
/* Whether a block's stored size is that of a whole short one. Before 0.9.0, it had any even size. */
bool object_implies_short_block(uint64_t stored_size);

#endif
