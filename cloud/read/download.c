/* The reader's and the cache's share in a background download. */
#include "cloud/read/download.h"

#include <string.h>

#include "base/clock.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

enum { AHEAD_BLOCKS = 3, QUIET_MS = 200 };

int cloud_download_read(struct remote_reader *base, const struct uuid *segment, void *data,
			size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;

	if (offset % reader->block_size == 0 && atomic_load(&reader->reads) == 0 &&
	    clock_now_ms() >= atomic_load(&reader->read_ms) + QUIET_MS)
		reader_ahead_of(reader, segment, offset, AHEAD_BLOCKS);
	return reader_read_blocks(reader, READ_WHOLE, segment, data, size, offset, ret, err);
}

void cloud_download_set_running(struct remote_reader *base, bool running)
{
	struct block_cache *cache = ((struct cloud_reader *)base)->cache;

	mutex_lock(&cache->lock);
	cache->downloading = running;
	mutex_unlock(&cache->lock);
}

static bool lies_within(const struct cache_file *file, const char *uuid, uint64_t end)
{
	struct block_key key;

	return strstr(file->key, uuid) && block_key_parse(file->key, &key) == 0 &&
	       key.position + key.from + file->head.size <= end;
}

void cloud_download_release(struct remote_reader *base, const struct uuid *segment, uint64_t end)
{
	struct block_cache *cache = ((struct cloud_reader *)base)->cache;
	struct cache_entry *entry = NULL;
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(segment, uuid);
	mutex_lock(&cache->lock);
	for (unsigned i = 0; i < cache->parked_count; i++)
		if (lies_within(&cache->parked[i]->file, uuid, end))
			cache->parked[i]->unwritten = false;
	while ((entry = cache_table_next(&cache->table, entry))) {
		if (entry->busy || !lies_within(&entry->file, uuid, end))
			continue;
		cache_drop(cache, entry);
		entry = NULL; /* the table may have changed */
	}
	mutex_unlock(&cache->lock);
}
