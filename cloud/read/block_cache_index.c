/* Saves, exports and loads the block cache's index. */
#include "cloud/read/block_cache_index.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/le.h"
#include "base/text/json_writer.h"
#include "cloud/read/block_cache_file.h"

#define TEMPORARY CACHE_FILE_TEMPORARY "mappings"

static const uint8_t magic[8] = {'p', 'r', 'o', 't', 'o', 'i', 'x', '1'};

constexpr int OFFSET_FINAL = 8;
constexpr int OFFSET_SUM = 16;
constexpr int HEADER_SIZE = 32;
constexpr int FILE_SIZE_MAX = 256 << 20;

constexpr int RECORD_SEGMENT = 16;
constexpr int RECORD_POSITION = 32;
constexpr int RECORD_FROM = 40;
constexpr int RECORD_TO = 44;
constexpr int RECORD_OBJECT_SIZE = 48;
constexpr int RECORD_CHUNKS = 52;
constexpr int RECORD_USED = 56;
constexpr int RECORD_LIST = 64;
constexpr int RECORD_SIZE = 72;

/* ---- Records ---- */

static void encode(const struct cache_entry *entry, uint8_t bytes[static RECORD_SIZE])
{
	memcpy(bytes, &entry->id, HASH_SIZE);
	memcpy(bytes + RECORD_SEGMENT, &entry->block.segment, sizeof(struct uuid));
	store_le64(bytes + RECORD_POSITION, entry->block.position);
	store_le32(bytes + RECORD_FROM, entry->from);
	store_le32(bytes + RECORD_TO, entry->to);
	store_le32(bytes + RECORD_OBJECT_SIZE, entry->size);
	store_le32(bytes + RECORD_CHUNKS, entry->chunks);
	store_le64(bytes + RECORD_USED, entry->used_ns);
	store_le64(bytes + RECORD_LIST, entry->list);
}

static bool decode(const uint8_t bytes[static RECORD_SIZE], struct cache_record *ret)
{
	const uint64_t list = load_le64(bytes + RECORD_LIST);
	struct block_key key = {.position = load_le64(bytes + RECORD_POSITION),
				.from = load_le32(bytes + RECORD_FROM),
				.to = load_le32(bytes + RECORD_TO)};

	if (list > CACHE_PINNED || key.position > BLOCK_KEY_POSITION_MAX ||
	    key.to > BLOCK_STORE_SIZE_MAX || (key.from > 0 && key.from >= key.to))
		return false;
	key.kind = key.to ? BLOCK_KEY_DELTA : BLOCK_KEY_BLOCK;
	memcpy(&key.segment, bytes + RECORD_SEGMENT, sizeof(key.segment));
	*ret = (struct cache_record){.key = key,
				     .size = load_le32(bytes + RECORD_OBJECT_SIZE),
				     .chunks = load_le32(bytes + RECORD_CHUNKS),
				     .used_ns = load_le64(bytes + RECORD_USED),
				     .list = (enum cache_list_id)list};
	memcpy(&ret->id, bytes, HASH_SIZE);
	return true;
}

static int compare_ids(const void *a, const void *b)
{
	return memcmp(a, b, HASH_SIZE);
}

void cache_index_done(struct cache_index *index)
{
	free(index->records);
	*index = (struct cache_index){};
}

int cache_index_of(const struct cache_table *table, struct cache_index *ret)
{
	struct cache_index index = {.records = calloc(table->by_id.count + 1, RECORD_SIZE)};
	const struct cache_entry *entry = nullptr;

	if (!index.records)
		return -ENOMEM;
	while ((entry = cache_table_next(table, entry)) && entry->list != CACHE_LENT)
		if (entry->kind == BLOCK_KEY_BLOCK || entry->kind == BLOCK_KEY_DELTA)
			encode(entry, index.records + RECORD_SIZE * index.count++);
	*ret = index;
	return 0;
}

bool cache_index_get(const struct cache_index *index, size_t i, struct cache_record *ret)
{
	return i < index->count && decode(index->records + i * RECORD_SIZE, ret);
}

bool cache_index_find(const struct cache_index *index, struct cache_record *record)
{
	if (index->count == 0)
		return false;
	const uint8_t *bytes =
		bsearch(&record->id, index->records, index->count, RECORD_SIZE, compare_ids);
	return bytes && decode(bytes, record);
}

/* ---- Writing ---- */

/* nullptr, with errno. */
static FILE *replace_begin(int dir_fd)
{
	int fd = openat(dir_fd, TEMPORARY, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC,
			0600);
	FILE *file = fd >= 0 && fd_give_to_owner(fd, dir_fd) == 0 ? fdopen(fd, "w") : nullptr;

	if (!file)
		fd_close(&fd);
	return file;
}

static int replace_end(int dir_fd, FILE *file, const char *name, bool flush)
{
	int r = fflush(file) != 0 || ferror(file) || (flush && fsync(fileno(file)) < 0) ? -errno
											: 0;

	if (fclose(file) != 0 && r == 0)
		r = -errno;
	if (r == 0 &&
	    (renameat(dir_fd, TEMPORARY, dir_fd, name) < 0 || (flush && fsync(dir_fd) < 0)))
		r = -errno;
	if (r < 0)
		(void)unlinkat(dir_fd, TEMPORARY, 0);
	return r;
}

int cache_index_save(int dir_fd, struct cache_index *index, bool flush)
{
	uint8_t header[HEADER_SIZE];
	FILE *file = replace_begin(dir_fd);

	if (!file)
		return -errno;
	qsort(index->records, index->count, RECORD_SIZE, compare_ids);
	const struct hash sum = hash_of(index->records, index->count * RECORD_SIZE);
	memcpy(header, magic, sizeof(magic));
	store_le64(header + OFFSET_FINAL, index->final);
	memcpy(header + OFFSET_SUM, &sum, HASH_SIZE);
	if (fwrite(header, sizeof(header), 1, file) == 1)
		(void)fwrite(index->records, RECORD_SIZE, index->count, file);
	return replace_end(dir_fd, file, CACHE_INDEX, flush);
}

int cache_index_export(int dir_fd, const struct cache_index *index, uint32_t chunk_size)
{
	struct json_writer w = {.stream = replace_begin(dir_fd), .style = JSON_INDENT_4};
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];
	struct cache_record record;

	if (!w.stream)
		return -errno;
	json_open(&w, JSON_MAP);
	for (size_t i = 0; cache_index_get(index, i, &record); i++) {
		json_key(&w, block_key_format(&record.key, key));
		json_open(&w, JSON_MAP);
		json_name_uuid(&w, "transaction_id", &record.key.segment);
		json_name_uint(&w, "offset", record.key.position + record.key.from);
		json_name_uint(&w, "size", record.size);
		json_name_string(&w, "file", hash_format(&record.id, name));
		if (record.chunks != CACHE_WHOLE) {
			json_name_uint(&w, "chunk_size", chunk_size);
			json_name_uint(&w, "chunks", record.chunks);
		}
		json_close(&w, JSON_MAP);
	}
	json_line_end(&w);
	return replace_end(dir_fd, w.stream, CACHE_MAPPINGS, false);
}

/* ---- Loading ---- */

static bool read_index(int fd, struct cache_index *index)
{
	uint8_t header[HEADER_SIZE];
	struct stat st;
	size_t got;

	if (fstat(fd, &st) < 0 || st.st_size <= HEADER_SIZE || st.st_size > FILE_SIZE_MAX ||
	    fd_read_at(fd, header, sizeof(header), 0, &got) < 0 || got < sizeof(header) ||
	    memcmp(header, magic, sizeof(magic)) != 0)
		return false;
	const size_t size = (size_t)st.st_size - HEADER_SIZE;
	index->records = malloc(size);
	if (!index->records || fd_read_at(fd, index->records, size, HEADER_SIZE, &got) < 0)
		return false;
	const struct hash sum = hash_of(index->records, got);
	index->count = got / RECORD_SIZE;
	index->final = load_le64(header + OFFSET_FINAL) == 1;
	return memcmp(header + OFFSET_SUM, &sum, HASH_SIZE) == 0;
}

void cache_index_load(int dir_fd, bool owner, struct cache_index *ret)
{
	CLEANUP(fd_close)
	int fd = openat(dir_fd, CACHE_INDEX,
			(owner ? O_RDWR : O_RDONLY) | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	*ret = (struct cache_index){};
	if (fd < 0 || !read_index(fd, ret))
		cache_index_done(ret);
	else if (owner && ret->final)
		(void)!pwrite(fd, "", 1, OFFSET_FINAL);
}
