/*
 * A file of the cache: one object, or some of its chunks. Its name is the XXH3-128 of the object's
 * key, 32 hex digits, so that no key ever becomes a path.
 *
 *    0  8    "protoblk"
 *    8  u32  version: 1 the whole object; 2 a sparse file, in which [24, 56) and the etag are unknown
 *   12  u32  flags: 1 the remote knew the checksum (RECORDED); 2 the page checksums are present
 *   16  u64  size of the object
 *   24  u64  its first frame, 2^64-1 none or unknown
 *   32  u64  when it was stored, by the remote's clock; 0 unknown
 *   40  16   XXH3-128 of the object
 *   56  u32  length of the key
 *   60  72   the remote's mark of the bytes (etag), NUL-padded; the last byte is NUL
 *  132  128  the key, NUL-padded
 *  260  u32  version 2: the size of a chunk, a power of two
 *  264  u32  version 2: a bit for each chunk that is present
 *  272  u64  XXH3-64 of each page, 448 times. A page has 64 KiB, doubled until they cover the object
 * 3856       zeros
 * 4080  16   XXH3-128 of [0, 4080)
 * 4096       the object
 *
 * A page is valid if and only if magic, version and the header's checksum match, the key is well-formed
 * and agrees with the name, the file has 4096 + size bytes, and the page's checksum matches. A file without
 * page checksums is verified as a whole. Every read checks this rule, so files need no flush.
 *
 * The functions follow no symlink, and return -errno of the system besides what they name.
 */
#ifndef PROTOFS_CLOUD_READ_BLOCK_CACHE_FILE_H
#define PROTOFS_CLOUD_READ_BLOCK_CACHE_FILE_H

#include <stddef.h>
#include <stdint.h>

#include <protofs/block_store.h>

#include "base/hash.h"
#include "base/slice.h"

constexpr int CACHE_FILE_HEADER_SIZE = 4096;
constexpr int CACHE_FILE_NAME_SIZE = HASH_TEXT_LENGTH + 1;
constexpr int CACHE_FILE_PAGES = 448;

/* As a set of chunks: the object was fetched whole, so its metadata is known. */
constexpr uint32_t CACHE_WHOLE = UINT32_MAX;

#define CACHE_FILE_TEMPORARY ".tmp-"
/* The smallest object that is written with O_DIRECT. */
constexpr uint64_t CACHE_FILE_DIRECT_MIN = 1 << 20;

struct cache_file {
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
};

struct cache_header {
	struct cache_file file;
	uint32_t chunk_size, chunks;
	bool summed; /* SUMS is valid */
	uint64_t sums[CACHE_FILE_PAGES];
};

/*
 * An object or, if PARTIAL, a run of its chunks. A large object in a page-aligned buffer of CAPACITY
 * bytes is written with O_DIRECT, which saves a copy; the rest of its last 4 KiB is then zeroed.
 */
struct cache_piece {
	void *data;
	size_t size, capacity;
	bool partial;
	uint64_t from;
	bool flush; /* it is durable before it changes an existing file */
};

/* The chunks that SIZE bytes at OFFSET overlap. */
uint32_t cache_chunks_of(uint64_t chunk_size, uint64_t offset, uint64_t size);

void cache_file_encode(const struct cache_header *header,
		       uint8_t bytes[static CACHE_FILE_HEADER_SIZE]);
/* -ENODATA shorter than a header; -EBADMSG not valid, as far as the header tells. */
[[nodiscard]] int cache_file_decode(struct slice bytes, struct cache_header *ret);

/* The name of KEY's file. Returns NAME. */
char *cache_file_name(const char *key, char name[static CACHE_FILE_NAME_SIZE]);
/* The bytes of disk that a file with SIZE bytes of an object takes. */
uint64_t cache_file_disk(uint64_t size);
/* The page checksums that an object of SIZE has. */
size_t cache_file_pages(uint64_t size);

/* These three add PIECE to HEADER, whose FILE and CHUNK_SIZE are set. */

/* Writes a file under a temporary name made from NUMBER, then renames it. */
[[nodiscard]] int cache_file_write(int dir_fd, uint64_t number, struct cache_header *header,
				   const struct cache_piece *piece);
/* Returns the descriptor of a new file without a name. If DIR_FD is -1, it is in memory. */
[[nodiscard]] int cache_file_write_unnamed(int dir_fd, struct cache_header *header,
					   const struct cache_piece *piece);
/* Extends the sparse file from which HEADER was loaded. */
[[nodiscard]] int cache_file_extend(int fd, struct cache_header *header,
				    const struct cache_piece *piece);

/*
 * Reduces the file from which HEADER was loaded to those of its chunks that are in KEPT. With FLUSH, they
 * survive a crash. HEADER describes the file afterwards. -EOPNOTSUPP the filesystem has no holes.
 */
[[nodiscard]] int cache_file_trim(int fd, struct cache_header *header, uint32_t kept, bool flush);

/* Returns a descriptor. ID is the hash of the key. -EINVAL a symlink. */
[[nodiscard]] int cache_file_open(int dir_fd, const struct hash *id, int access);
/* Reads the header. -EBADMSG invalid header, key or length; -EINVAL not a regular file. */
[[nodiscard]] int cache_file_load(int fd, const struct hash *id, struct cache_header *ret);
/* Verifies a whole object, and computes its page checksums. -EBADMSG; -ENOMEM. */
[[nodiscard]] int cache_file_verify(int fd, struct cache_header *header);
/*
 * Reads verified bytes; the read is short only at the end of a whole object. -ENODATA a chunk is
 * absent; -EBADMSG; -ENOMEM. If DATA is nullptr, the bytes are only verified.
 */
[[nodiscard]] int cache_file_read(int fd, const struct cache_header *header, void *data,
				  size_t size, uint64_t offset, size_t *ret);
/* Whether the file at PATH has a valid header, and all bytes of KEY. */
bool cache_file_is_complete(const char *path, const char *key);

#endif
