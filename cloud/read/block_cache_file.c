/* Writes, validates and reads the files of the block cache. The header describes their format. */
#include "cloud/read/block_cache_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/invariant.h"
#include "cloud/backend/block_key.h"

static const uint8_t magic[8] = {'p', 'r', 'o', 't', 'o', 'b', 'l', 'k'};

constexpr int VERSION_WHOLE = 1;
constexpr int VERSION_SPARSE = 2;
constexpr int FLAG_RECORDED = 1;
constexpr int FLAG_SUMMED = 2;
constexpr int OFFSET_VERSION = 8;
constexpr int OFFSET_FLAGS = 12;
constexpr int OFFSET_SIZE = 16;
constexpr int OFFSET_FIRST_FRAME = 24;
constexpr int OFFSET_MODIFIED = 32;
constexpr int OFFSET_HASH = 40;
constexpr int OFFSET_KEY_LENGTH = 56;
constexpr int OFFSET_ETAG = 60;
constexpr int OFFSET_KEY = OFFSET_ETAG + BLOCK_ETAG_SIZE;
constexpr int OFFSET_CHUNK_SIZE = 260;
constexpr int OFFSET_CHUNKS = 264;
constexpr int OFFSET_PAGE_SUMS = 272;
constexpr int OFFSET_SUM = 4080;
constexpr int DISK_UNIT = 4096;
constexpr int PAGE_MIN = 64 << 10;
constexpr int CHUNKS_MAX = 31;

static uint64_t round_to_disk(uint64_t size)
{
	return (size + DISK_UNIT - 1) / DISK_UNIT * DISK_UNIT;
}

char *cache_file_name(const char *key, char name[static CACHE_FILE_NAME_SIZE])
{
	struct hash hash = hash_of(key, strlen(key));
	return hash_format(&hash, name);
}

uint64_t cache_file_disk(uint64_t size)
{
	return CACHE_FILE_HEADER_SIZE + round_to_disk(size);
}

static size_t page_size(uint64_t object_size)
{
	size_t size = PAGE_MIN;

	while ((uint64_t)size * CACHE_FILE_PAGES < object_size)
		size *= 2;
	return size;
}

size_t cache_file_pages(uint64_t size)
{
	return (size_t)((size + page_size(size) - 1) / page_size(size));
}

uint32_t cache_chunks_of(uint64_t chunk_size, uint64_t offset, uint64_t size)
{
	const uint64_t first = offset / chunk_size;
	const uint64_t end = (offset + size + chunk_size - 1) / chunk_size;

	invariant(end <= CHUNKS_MAX);
	return size ? (1U << end) - (1U << first) : 0;
}

/* ---- The header ---- */

void cache_file_encode(const struct cache_header *header,
		       uint8_t bytes[static CACHE_FILE_HEADER_SIZE])
{
	const struct cache_file *file = &header->file;
	const bool whole = header->chunks == CACHE_WHOLE;
	size_t length = strlen(file->key);
	invariant(length <= BLOCK_KEY_MAX);
	memset(bytes, 0, CACHE_FILE_HEADER_SIZE);
	memcpy(bytes, magic, sizeof(magic));
	store_le32(bytes + OFFSET_VERSION, whole ? VERSION_WHOLE : VERSION_SPARSE);
	store_le32(bytes + OFFSET_FLAGS, (file->head.recorded ? FLAG_RECORDED : 0U) |
						 (header->summed ? FLAG_SUMMED : 0U));
	store_le64(bytes + OFFSET_SIZE, file->head.size);
	store_le64(bytes + OFFSET_FIRST_FRAME, file->head.first_frame);
	store_le64(bytes + OFFSET_MODIFIED, file->head.modified_ns);
	memcpy(bytes + OFFSET_HASH, file->head.hash.bytes, HASH_SIZE);
	store_le32(bytes + OFFSET_KEY_LENGTH, (uint32_t)length);
	memcpy(bytes + OFFSET_ETAG, file->head.etag, strnlen(file->head.etag, BLOCK_ETAG_SIZE - 1));
	memcpy(bytes + OFFSET_KEY, file->key, length);
	store_le32(bytes + OFFSET_CHUNK_SIZE, whole ? 0 : header->chunk_size);
	store_le32(bytes + OFFSET_CHUNKS, whole ? 0 : header->chunks);
	for (size_t i = 0; i < CACHE_FILE_PAGES; i++)
		store_le64(bytes + OFFSET_PAGE_SUMS + 8 * i, header->sums[i]);
	struct hash sum = hash_of(bytes, OFFSET_SUM);
	memcpy(bytes + OFFSET_SUM, sum.bytes, HASH_SIZE);
}

static int decode_pages(const uint8_t *data, const struct cache_file *file,
			struct cache_header *ret)
{
	const uint32_t version = load_le32(data + OFFSET_VERSION);
	const uint32_t chunk_size = load_le32(data + OFFSET_CHUNK_SIZE);
	const uint32_t chunks = load_le32(data + OFFSET_CHUNKS);
	const bool summed = load_le32(data + OFFSET_FLAGS) & FLAG_SUMMED;
	const uint64_t size = file->head.size;
	const size_t pages = cache_file_pages(size);

	if (version != VERSION_WHOLE &&
	    (version != VERSION_SPARSE || !summed || chunk_size < page_size(size) ||
	     chunk_size & (chunk_size - 1) || size > (uint64_t)chunk_size * CHUNKS_MAX ||
	     chunks & ~cache_chunks_of(chunk_size, 0, size)))
		return -EBADMSG;
	*ret = (struct cache_header){.file = *file,
				     .chunk_size = chunk_size,
				     .chunks = version == VERSION_WHOLE ? CACHE_WHOLE : chunks,
				     .summed = summed};
	for (size_t i = 0; i < pages; i++)
		ret->sums[i] = load_le64(data + OFFSET_PAGE_SUMS + 8 * i);
	return 0;
}

int cache_file_decode(struct slice bytes, struct cache_header *ret)
{
	struct slice header;
	int r = slice_take(&bytes, CACHE_FILE_HEADER_SIZE, &header);
	if (r < 0)
		return r;
	const uint8_t *data = header.data;
	struct hash sum = hash_of(data, OFFSET_SUM);
	if (memcmp(data, magic, sizeof(magic)) != 0 ||
	    memcmp(data + OFFSET_SUM, sum.bytes, HASH_SIZE) != 0)
		return -EBADMSG;

	struct cache_file file = {
		.head = {.size = load_le64(data + OFFSET_SIZE),
			 .first_frame = load_le64(data + OFFSET_FIRST_FRAME),
			 .modified_ns = load_le64(data + OFFSET_MODIFIED),
			 .recorded = load_le32(data + OFFSET_FLAGS) & FLAG_RECORDED},
	};
	uint32_t length = load_le32(data + OFFSET_KEY_LENGTH);
	if (length > BLOCK_KEY_MAX || file.head.size > BLOCK_STORE_SIZE_MAX)
		return -EBADMSG;
	if (file.head.first_frame != BLOCK_NO_FRAME && file.head.first_frame >= file.head.size)
		return -EBADMSG;
	memcpy(file.head.hash.bytes, data + OFFSET_HASH, HASH_SIZE);
	memcpy(file.head.etag, data + OFFSET_ETAG, BLOCK_ETAG_SIZE);
	memcpy(file.key, data + OFFSET_KEY, length);
	if (file.head.etag[BLOCK_ETAG_SIZE - 1] || strlen(file.key) != length ||
	    block_key_parse(file.key, nullptr) < 0)
		return -EBADMSG;
	return decode_pages(data, &file, ret);
}

/* ---- Writing ---- */

static int write_all(int fd, struct iovec *parts, int count)
{
	while (count > 0) {
		ssize_t n = writev(fd, parts, count);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return n < 0 ? -errno : -EIO;
		size_t done = (size_t)n;
		while (count > 0 && done >= parts->iov_len) {
			done -= parts->iov_len;
			parts++;
			count--;
		}
		if (count > 0) {
			parts->iov_base = (uint8_t *)parts->iov_base + done;
			parts->iov_len -= done;
		}
	}
	return 0;
}

/* Writes with O_DIRECT. -EINVAL the filesystem does not support it. */
static int write_direct(int fd, uint8_t *header, uint8_t *data, size_t size)
{
	size_t whole = (size_t)round_to_disk(size);
	struct iovec parts[] = {
		{.iov_base = header, .iov_len = CACHE_FILE_HEADER_SIZE},
		{.iov_base = data, .iov_len = whole},
	};
	memset(data + size, 0, whole - size);
	if (fcntl(fd, F_SETFL, O_DIRECT) < 0)
		return -errno;
	int r = write_all(fd, parts, ARRAY_SIZE(parts));
	if (r == 0 && whole > size && ftruncate(fd, (off_t)(CACHE_FILE_HEADER_SIZE + size)) < 0)
		r = -errno;
	return r;
}

static int write_at(int fd, const void *data, size_t size, uint64_t offset)
{
	return lseek(fd, (off_t)offset, SEEK_SET) < 0 ? -errno : fd_write(fd, data, size);
}

static void add_piece(struct cache_header *header, const struct cache_piece *piece)
{
	const size_t page = page_size(header->file.head.size);
	const uint8_t *data = piece->data;

	invariant(piece->from + piece->size <= header->file.head.size);
	for (size_t at = 0; at < piece->size; at += page)
		header->sums[(piece->from + at) / page] =
			hash64_of(data + at, piece->size - at < page ? piece->size - at : page);
	header->summed = true;
	header->chunks |= piece->partial
				  ? cache_chunks_of(header->chunk_size, piece->from, piece->size)
				  : CACHE_WHOLE;
}

static int flush_piece(int fd, const struct cache_piece *piece)
{
	return piece->flush && fdatasync(fd) < 0 ? -errno : 0;
}

/* The header comes last, so that it names no chunk that a crash has left out. */
static int write_buffered(int fd, const uint8_t *header, const struct cache_piece *piece)
{
	int r = write_at(fd, piece->data, piece->size, CACHE_FILE_HEADER_SIZE + piece->from);
	if (r == 0)
		r = flush_piece(fd, piece);
	return r < 0 ? r : write_at(fd, header, CACHE_FILE_HEADER_SIZE, 0);
}

static int punch(int fd, uint64_t offset, uint64_t size)
{
	return fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
			 (off_t)(CACHE_FILE_HEADER_SIZE + offset), (off_t)size) < 0
		       ? -errno
		       : 0;
}

/* The header comes first, so that it never names a hole. */
int cache_file_trim(int fd, struct cache_header *header, uint32_t kept, bool flush)
{
	const uint64_t size = header->file.head.size, chunk = header->chunk_size;
	uint8_t bytes[CACHE_FILE_HEADER_SIZE];

	int r = punch(fd, round_to_disk(size), DISK_UNIT); /* a test, beyond the end */
	if (r == 0 && !header->summed)
		r = cache_file_verify(fd, header);
	if (r < 0)
		return r;
	header->summed = true;
	header->chunks &= kept & cache_chunks_of(chunk, 0, size);
	header->file.head = (struct block_head){.size = size, .first_frame = BLOCK_NO_FRAME};
	cache_file_encode(header, bytes);
	r = write_at(fd, bytes, sizeof(bytes), 0);
	if (r == 0 && flush && fdatasync(fd) < 0)
		r = -errno;
	for (uint64_t at = 0; r == 0 && at < size; at += chunk)
		if (!(kept & cache_chunks_of(chunk, at, 1)))
			r = punch(fd, at, chunk);
	return r;
}

int cache_file_extend(int fd, struct cache_header *header, const struct cache_piece *piece)
{
	uint8_t bytes[CACHE_FILE_HEADER_SIZE];

	add_piece(header, piece);
	cache_file_encode(header, bytes);
	const int r = write_buffered(fd, bytes, piece);
	return r < 0 ? r : flush_piece(fd, piece);
}

static int write_object(int fd, struct cache_header *header, const struct cache_piece *piece)
{
	alignas(DISK_UNIT) uint8_t bytes[CACHE_FILE_HEADER_SIZE];
	const bool direct = piece->size >= CACHE_FILE_DIRECT_MIN &&
			    piece->size == header->file.head.size &&
			    round_to_disk(piece->size) <= piece->capacity &&
			    (uintptr_t)piece->data % DISK_UNIT == 0;

	if (piece->partial &&
	    ftruncate(fd, (off_t)(CACHE_FILE_HEADER_SIZE + header->file.head.size)) < 0)
		return -errno;
	add_piece(header, piece);
	cache_file_encode(header, bytes);
	int r = direct ? write_direct(fd, bytes, piece->data, piece->size) : -EINVAL;
	if (direct && fcntl(fd, F_SETFL, 0) < 0)
		return -errno;
	if (r == -EINVAL)
		r = write_buffered(fd, bytes, piece);
	return r < 0 ? r : flush_piece(fd, piece);
}

int cache_file_write_unnamed(int dir_fd, struct cache_header *header,
			     const struct cache_piece *piece)
{
	int fd = dir_fd < 0 ? memfd_create("protofs-cache", MFD_CLOEXEC)
			    : openat(dir_fd, ".", O_TMPFILE | O_RDWR | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return -errno;
	int r = write_object(fd, header, piece);
	if (r < 0)
		fd_close(&fd);
	return r < 0 ? r : fd;
}

int cache_file_write(int dir_fd, uint64_t number, struct cache_header *header,
		     const struct cache_piece *piece)
{
	char temporary[64], name[CACHE_FILE_NAME_SIZE];
	(void)snprintf(temporary, sizeof(temporary), CACHE_FILE_TEMPORARY "%" PRIu64, number);
	(void)cache_file_name(header->file.key, name);

	int fd = openat(dir_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC,
			0600);
	if (fd < 0)
		return -errno;
	int r = fd_give_to_owner(fd, dir_fd);
	if (r == 0)
		r = write_object(fd, header, piece);
	if (close(fd) < 0 && r == 0)
		r = -errno;
	if (r == 0 && renameat(dir_fd, temporary, dir_fd, name) < 0)
		r = -errno;
	if (r < 0)
		(void)unlinkat(dir_fd, temporary, 0);
	return r;
}

/* ---- Reading ---- */

static int open_file(int dir_fd, const char *name, int access)
{
	/* O_NONBLOCK, so that a FIFO of that name cannot hang the open. */
	const int fd = openat(dir_fd, name, access | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	return fd >= 0 ? fd : errno == ELOOP ? -EINVAL : -errno;
}

int cache_file_open(int dir_fd, const struct hash *id, int access)
{
	char name[CACHE_FILE_NAME_SIZE];

	return open_file(dir_fd, hash_format(id, name), access);
}

int cache_file_load(int fd, const struct hash *id, struct cache_header *ret)
{
	struct stat st;
	uint8_t bytes[CACHE_FILE_HEADER_SIZE];
	size_t size;

	if (fstat(fd, &st) < 0)
		return -errno;
	if (!S_ISREG(st.st_mode))
		return -EINVAL;
	const int r = fd_read_at(fd, bytes, sizeof(bytes), 0, &size);
	if (r < 0)
		return r;
	if (cache_file_decode((struct slice){.data = bytes, .size = size}, ret) < 0 ||
	    (uint64_t)st.st_size != CACHE_FILE_HEADER_SIZE + ret->file.head.size)
		return -EBADMSG;
	const struct hash found = hash_of(ret->file.key, strlen(ret->file.key));
	return hash_equal(&found, id) ? 0 : -EBADMSG;
}

static bool has_chunks(const struct cache_header *header, uint64_t offset, uint64_t size)
{
	const uint64_t end = header->file.head.size;

	return header->chunks == CACHE_WHOLE ||
	       (offset <= end && size <= end - offset &&
		!(cache_chunks_of(header->chunk_size, offset, size) & ~header->chunks));
}

bool cache_file_is_complete(const char *path, const char *key)
{
	CLEANUP(fd_close) int fd = open_file(AT_FDCWD, path, O_RDONLY);
	const struct hash id = hash_of(key, strlen(key));
	struct cache_header header = {};

	return fd >= 0 && cache_file_load(fd, &id, &header) == 0 &&
	       has_chunks(&header, 0, header.file.head.size);
}

/* Reads the page of SIZE bytes at AT, and computes its checksum. */
static int read_page(int fd, uint8_t *page, size_t size, uint64_t at, uint64_t *ret_sum)
{
	size_t got;
	const int r = fd_read_at(fd, page, size, CACHE_FILE_HEADER_SIZE + at, &got);

	if (r < 0 || got < size)
		return r < 0 ? r : -EBADMSG;
	*ret_sum = hash64_of(page, size);
	return 0;
}

int cache_file_verify(int fd, struct cache_header *header)
{
	const struct cache_file *file = &header->file;
	const size_t end = (size_t)file->head.size, step = page_size(end);
	struct hash_stream *stream = nullptr;
	uint8_t *page = malloc(step);

	int r = page ? hash_stream_new(&stream) : -ENOMEM;
	for (size_t at = 0; r == 0 && at < end; at += step) {
		const size_t size = end - at < step ? end - at : step;
		r = read_page(fd, page, size, at, &header->sums[at / step]);
		if (r == 0)
			hash_stream_update(stream, page, size);
	}
	const struct hash hash = r == 0 ? hash_stream_sum(stream) : (struct hash){};
	hash_stream_free(stream);
	free(page);
	if (r < 0)
		return r;
	return hash_equal(&hash, &file->head.hash) ? 0 : -EBADMSG;
}

/* Reads whole pages directly into DATA, and partial ones through a bounce buffer. */
static int read_pages(int fd, const struct cache_header *header, uint8_t *data, size_t size,
		      size_t offset)
{
	const size_t end = (size_t)header->file.head.size, step = page_size(end);
	uint8_t *page = nullptr;
	int r = 0;

	for (size_t done = 0; r == 0 && done < size;) {
		const size_t in_page = (offset + done) % step, at = offset + done - in_page;
		const size_t whole = end - at < step ? end - at : step;
		const size_t take = size - done < whole - in_page ? size - done : whole - in_page;
		uint8_t *to = data ? data + done : nullptr;
		const bool direct = to && take == whole;
		uint64_t sum = 0;
		if (!direct && !page && !(page = malloc(step)))
			return -ENOMEM;
		r = read_page(fd, direct ? to : page, whole, at, &sum);
		if (r == 0 && sum != header->sums[at / step])
			r = -EBADMSG;
		if (r == 0 && to && !direct)
			memcpy(to, page + in_page, take);
		done += take;
	}
	free(page);
	return r;
}

int cache_file_read(int fd, const struct cache_header *header, void *data, size_t size,
		    uint64_t offset, size_t *ret)
{
	const uint64_t rest = offset < header->file.head.size ? header->file.head.size - offset : 0;

	if (!has_chunks(header, offset, size))
		return -ENODATA;
	if (size > rest)
		size = (size_t)rest;
	const int r = read_pages(fd, header, data, size, (size_t)offset);
	if (r == 0)
		*ret = size;
	return r;
}
