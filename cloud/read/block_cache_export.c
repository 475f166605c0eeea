/*
 * cache_mappings.json: which bytes of which segment lie in the cache, for people and for clients that
 * know ProtoBase's. An export, replaced as a whole; nothing ever reads it back.
 *
 *	{"wal/<uuid>/<position>": {"transaction_id": "<uuid>", "offset": 0, "size": 5242880,
 *	                           "file": "<name beside this file>"}, ...}
 *
 * ProtoBase's transaction_id is our segment.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/json_writer.h"
#include "cloud/backend/block_key.h"
#include "cloud/read/block_cache.h"

struct mapping {
	struct block_key key;
	uint64_t size;
};

struct mappings {
	struct mapping *mappings;
	size_t count;
};

/* A copy, so that nothing is written under the lock. Manifests belong to no segment. */
static int snapshot(struct block_cache *cache, struct mappings *ret)
{
	mutex_lock(&cache->lock);
	size_t count = cache->table.by_id.count;
	struct mapping *mappings = count ? calloc(count, sizeof(*mappings)) : NULL;
	size_t n = 0;
	const struct cache_entry *entry = NULL;
	while (mappings && (entry = cache_table_next(&cache->table, entry)) != NULL) {
		struct mapping *mapping = &mappings[n];
		mapping->size = entry->file.head.size;
		n += block_key_parse(entry->file.key, &mapping->key) == 0 &&
		     (mapping->key.kind == BLOCK_KEY_BLOCK || mapping->key.kind == BLOCK_KEY_DELTA);
	}
	mutex_unlock(&cache->lock);
	if (count && !mappings)
		return -ENOMEM;
	*ret = (struct mappings){.mappings = mappings, .count = n};
	return 0;
}

static int write_json(FILE *file, const struct mappings *mappings)
{
	struct json_writer w = {.stream = file, .style = JSON_INDENT_4};
	char key[BLOCK_KEY_MAX + 1], name[CACHE_FILE_NAME_SIZE];

	json_open(&w, JSON_MAP);
	for (size_t i = 0; i < mappings->count; i++) {
		const struct mapping *mapping = &mappings->mappings[i];
		(void)block_key_format(&mapping->key, key);
		json_key(&w, key);
		json_open(&w, JSON_MAP);
		json_name_uuid(&w, "transaction_id", &mapping->key.segment);
		json_name_uint(&w, "offset", mapping->key.position + mapping->key.from);
		json_name_uint(&w, "size", mapping->size);
		json_name_string(&w, "file", cache_file_name(key, name));
		json_close(&w, JSON_MAP);
	}
	json_line_end(&w);
	return ferror(file) ? -EIO : 0;
}

static int write_file(int dir_fd, const char *name, const struct mappings *mappings)
{
	int fd = openat(dir_fd, name, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (fd < 0)
		return -errno;
	FILE *file = fdopen(fd, "w");
	if (!file) {
		(void)close(fd);
		return -ENOMEM;
	}
	int r = write_json(file, mappings);
	return fclose(file) != 0 && r == 0 ? -EIO : r;
}

void cache_export(struct block_cache *cache)
{
	static const char temporary[] = CACHE_FILE_TEMPORARY "mappings";
	struct mappings mappings;
	if (cache->temporary)
		return;
	int r = snapshot(cache, &mappings);
	if (r < 0)
		return; /* the next export will catch up */
	r = write_file(cache->dir_fd, temporary, &mappings);
	if (r == 0 && renameat(cache->dir_fd, temporary, cache->dir_fd, CACHE_MAPPINGS) < 0)
		r = -errno;
	if (r < 0)
		(void)unlinkat(cache->dir_fd, temporary, 0);
	free(mappings.mappings);
}
