/*
 * Recomputes the checksums of corrupted files, so that fuzzing reaches the code behind them. See
 * docs/internals/formats.md.
 */
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/meta/catalogue_format.h"
#include "engine/meta/journal_format.h"
#include "engine/meta/superblock.h"
#include "engine/part/sealed.h"
#include "engine/rootlog/format.h"
#include "tests/lib/store_image.h"

constexpr int FILE_SIZE_MAX = 8 << 20;
constexpr int ROOT_RECORDS_MAX = 256;

struct bytes {
	uint8_t *data;
	size_t size;
};

/* The first FILE_SIZE_MAX bytes; empty if there is no such file. */
static struct bytes load(struct disk *disk, const char *path)
{
	struct bytes bytes = {};
	struct disk_file *file;
	uint64_t size;
	if (disk_open(disk, path, DISK_READ, &file) < 0)
		return bytes;
	invariant(disk_size(file, &size) == 0);
	bytes.size = size < FILE_SIZE_MAX ? (size_t)size : FILE_SIZE_MAX;
	bytes.data = calloc(1, bytes.size + 1);
	invariant(bytes.data && disk_read_full(file, bytes.data, bytes.size, 0) == 0);
	disk_close(file);
	return bytes;
}

static void save(struct disk *disk, const char *path, struct bytes bytes)
{
	struct disk_file *file;
	if (bytes.size && disk_open(disk, path, DISK_WRITE, &file) == 0) {
		invariant(disk_write_flush(file, bytes.data, bytes.size, 0) == 0);
		disk_close(file);
	}
	free(bytes.data);
}

/* Stores the checksum of [FROM, FROM + SIZE) right after that range. */
static void sum(struct bytes bytes, size_t from, size_t size)
{
	if (bytes.size < HASH_SIZE || from > bytes.size - HASH_SIZE ||
	    size > bytes.size - HASH_SIZE - from)
		return;
	struct hash hash = hash_of(bytes.data + from, size);
	memcpy(bytes.data + from + size, hash.bytes, HASH_SIZE);
}

static bool is_zero(const uint8_t *bytes, size_t size)
{
	return bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0;
}

static struct uuid forge_superblock(struct disk *disk)
{
	struct bytes bytes = load(disk, SUPERBLOCK_PATH);
	struct uuid store = {{}};
	for (size_t at = 0; at < bytes.size; at += SUPERBLOCK_COPY_SIZE)
		sum(bytes, at, SUPERBLOCK_COPY_SIZE - HASH_SIZE);
	if (bytes.size >= 40 + sizeof(store.bytes))
		memcpy(store.bytes, bytes.data + 40, sizeof(store.bytes));
	save(disk, SUPERBLOCK_PATH, bytes);
	return store;
}

static void forge_catalogue(struct disk *disk, const struct uuid *store)
{
	constexpr int COVERED = CATALOGUE_RECORD_SIZE - HASH_SIZE;
	struct bytes bytes = load(disk, CATALOGUE_PATH);
	sum(bytes, 0, CATALOGUE_HEADER_SIZE - HASH_SIZE);
	for (uint64_t slot = 0; catalogue_slot_offset(slot + 1) <= bytes.size; slot++) {
		uint8_t *record = bytes.data + catalogue_slot_offset(slot);
		uint8_t input[sizeof(store->bytes) + COVERED];
		if (is_zero(record, COVERED))
			continue;
		memcpy(input, store->bytes, sizeof(store->bytes));
		memcpy(input + sizeof(store->bytes), record, COVERED);
		struct hash hash = hash_of(input, sizeof(input));
		memcpy(record + COVERED, hash.bytes, HASH_SIZE);
	}
	save(disk, CATALOGUE_PATH, bytes);
}

static void forge_roots(struct disk *disk, const char *path)
{
	constexpr int SUM = 112;
	constexpr int PREVIOUS = 72;
	struct bytes bytes = load(disk, path);
	for (size_t i = 0; i < ROOT_RECORDS_MAX && (i + 1) * ROOT_LOG_RECORD_SIZE <= bytes.size;
	     i++) {
		uint8_t *record = bytes.data + i * ROOT_LOG_RECORD_SIZE;
		if (is_zero(record, ROOT_LOG_RECORD_SIZE))
			continue;
		if (i > 0)
			memcpy(record + PREVIOUS, record - ROOT_LOG_RECORD_SIZE + SUM, HASH_SIZE);
		memset(record + SUM, 0, HASH_SIZE);
		struct hash hash = hash_of(record, ROOT_LOG_RECORD_SIZE);
		memcpy(record + SUM, hash.bytes, HASH_SIZE);
	}
	save(disk, path, bytes);
}

static void forge_journal(struct disk *disk)
{
	struct bytes bytes = load(disk, JOURNAL_PATH);
	size_t at = JOURNAL_HEADER_SIZE;
	sum(bytes, 0, JOURNAL_HEADER_SIZE - HASH_SIZE);
	while (at + JOURNAL_RECORD_HEADER_SIZE <= bytes.size) {
		uint8_t *record = bytes.data + at;
		uint64_t size = load_le32(record);
		if (size > bytes.size - at - JOURNAL_RECORD_HEADER_SIZE)
			break;
		struct hash hash = hash_of(record + JOURNAL_RECORD_HEADER_SIZE, (size_t)size);
		uint8_t input[8 + 32];
		memcpy(record + 16, hash.bytes, HASH_SIZE);
		memcpy(input, bytes.data + 32, 8);
		memcpy(input + 8, record, 32);
		store_le64(record + 32, hash64_of(input, sizeof(input)));
		at += (size_t)journal_record_span(size);
	}
	save(disk, JOURNAL_PATH, bytes);
}

static void forge_open_part(struct disk *disk, const char *path, const struct uuid *segment,
			    uint64_t start)
{
	const struct part_geometry geometry = part_geometry_of(ENGINE_BLOCK_SIZE_MIN);
	struct bytes bytes = load(disk, path);
	uint64_t tag = part_tag(segment, start);
	uint64_t at = geometry.data_size;
	for (; at + PART_ENTRY_SIZE <= bytes.size; at += PART_ENTRY_SIZE) {
		uint8_t *entry = bytes.data + at;
		if (is_zero(entry, PART_ENTRY_SIZE))
			continue;
		uint64_t from = load_le64(entry) - start;
		uint32_t length = load_le32(entry + 8);
		if (from <= bytes.size && length <= bytes.size - from) {
			struct hash hash = hash_of(bytes.data + from, length);
			memcpy(entry + 24, hash.bytes, HASH_SIZE);
		}
		store_le64(entry + 40, tag);
		store_le64(entry + 56, hash64_of(entry, 56));
	}
	save(disk, path, bytes);
}

static void forge_table(struct disk *disk, const char *path, const struct uuid *segment,
			uint64_t start)
{
	char other[DISK_PATH_MAX];
	struct bytes table = load(disk, path);
	if (table.size >= SEALED_HEADER_SIZE + HASH_SIZE) {
		part_path(PART_INDEX, segment, start, other);
		struct bytes index = load(disk, other);
		struct hash hash = hash_of(index.data, index.size);
		memcpy(table.data + 72, hash.bytes, HASH_SIZE);
		free(index.data);

		part_path(PART_DATA, segment, start, other);
		struct bytes data = load(disk, other);
		size_t sums = (table.size - SEALED_HEADER_SIZE - HASH_SIZE) / HASH_SIZE;
		for (size_t i = 0; i < sums && i < load_le32(table.data + 48); i++) {
			size_t from = i * PART_PAGE_SIZE;
			if (from >= data.size)
				break;
			size_t size = data.size - from;
			hash = hash_of(data.data + from,
				       size < PART_PAGE_SIZE ? size : PART_PAGE_SIZE);
			memcpy(table.data + SEALED_HEADER_SIZE + i * HASH_SIZE, hash.bytes,
			       HASH_SIZE);
		}
		free(data.data);
		sum(table, 0, table.size - HASH_SIZE);
	}
	save(disk, path, table);
}

static void forge_part(struct disk *disk, const char *path)
{
	char text[UUID_TEXT_LENGTH + 1] = "";
	struct uuid segment;
	uint64_t start;
	const char *name = strrchr(path, '/') + 1;
	const char *begin = strchr(path, '/') + 1;
	if (name - begin != UUID_TEXT_LENGTH + 1)
		return;
	memcpy(text, begin, UUID_TEXT_LENGTH);
	if (uuid_parse(text, &segment) < 0)
		return;
	if (path[1] == 'e' && path[2] == 'g' && part_name_parse(name, "", &start) == 0)
		forge_open_part(disk, path, &segment, start);
	else if (part_name_parse(name, ".table", &start) == 0)
		forge_table(disk, path, &segment, start);
}

void store_forge(struct disk *disk)
{
	struct store_image image;
	struct uuid store = forge_superblock(disk);
	forge_catalogue(disk, &store);
	forge_journal(disk);
	store_image_names(&image, disk);
	for (size_t i = 0; i < image.count; i++) {
		const char *path = image.files[i].path;
		if (image.files[i].is_dir || strcmp(path, ROOT_LOG_SPARE_PATH) == 0)
			continue;
		if (strcmp(path, ROOT_LOG_KEPT_PATH) == 0) {
			struct bytes bytes = load(disk, path);
			sum(bytes, 0, ROOT_LOG_KEPT_SIZE - HASH_SIZE);
			save(disk, path, bytes);
		} else if (strncmp(path, ROOT_LOG_DIR "/", sizeof(ROOT_LOG_DIR)) == 0) {
			forge_roots(disk, path);
		} else if (strncmp(path, "segments/", 9) == 0 || strncmp(path, "sealed/", 7) == 0) {
			forge_part(disk, path);
		}
	}
	store_image_done(&image);
}
