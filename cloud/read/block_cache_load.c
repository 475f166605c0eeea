/*
 * Opens the block cache's directory, and fills the table. The directory says which files exist. The
 * saved index describes them, so only the files that it lacks are opened.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_index.h"

constexpr int MEMORY_SIZE =
	32 << 20; /* a cache in memory holds this much, and MEMORY_BLOCKS more */
constexpr int MEMORY_BLOCKS = 2;
constexpr int DESCRIPTORS_PART = 4; /* a temporary cache uses this fraction of RLIMIT_NOFILE */

/* ---- The directory ---- */

/* Opens or creates the directory NAME. A file of that name is replaced. */
static int enter(int parent_fd, const char *name)
{
	const int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
	int fd = openat(parent_fd, name, flags);
	if (fd < 0 && (errno == ENOTDIR || errno == ELOOP))
		(void)unlinkat(parent_fd, name, 0);
	if (fd >= 0)
		return fd;
	if (mkdirat(parent_fd, name, 0700) < 0 && errno != EEXIST)
		return -errno;
	fd = openat(parent_fd, name, flags);
	int r = fd < 0 ? -errno : fd_give_to_owner(fd, parent_fd);
	if (r < 0)
		fd_close(&fd);
	return r < 0 ? r : fd;
}

static int open_dir(const struct block_cache *cache)
{
	CLEANUP(fd_close) int all_fd = enter(cache->store_fd, "cloud_page_cache");

	return all_fd < 0 ? all_fd : enter(all_fd, cache->name);
}

void cache_restore_directory(const struct block_cache *cache)
{
	CLEANUP(fd_close) int fd = open_dir(cache);

	if (fd >= 0) /* otherwise the next write fails, and tries again */
		(void)dup3(fd, cache->dir_fd, O_CLOEXEC);
}

uint64_t cache_make_temporary(struct block_cache *cache, const char *dir, uint64_t limit)
{
	const uint64_t memory_max = MEMORY_SIZE + MEMORY_BLOCKS * cache->block_size;
	CLEANUP(fd_close) int probe = dir ? open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600) : -1;
	struct rlimit descriptors;

	cache->temporary = true;
	if (dir && probe >= 0)
		cache->dir_fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (cache->dir_fd < 0 && limit > memory_max)
		limit = memory_max;
	if (getrlimit(RLIMIT_NOFILE, &descriptors) == 0)
		cache->charge_min = limit / (descriptors.rlim_cur / DESCRIPTORS_PART + 1);
	return limit;
}

/* ---- Loading existing files ---- */

struct findings {
	int fd;    /* of the directory */
	bool lent; /* it is only read */
	struct cache_index index;
	struct cache_entry **entries;
	size_t count, capacity;
};

static void findings_done(struct findings *findings)
{
	for (size_t i = 0; i < findings->count; i++)
		cache_entry_free(findings->entries[i]);
	free((void *)findings->entries);
	cache_index_done(&findings->index);
}

static int add_finding(const struct block_cache *cache, struct findings *findings,
		       const struct cache_record *record)
{
	const int r = array_reserve((void *)&findings->entries, &findings->capacity,
				    findings->count + 1, sizeof(struct cache_entry *));
	struct cache_entry *entry = r < 0 ? nullptr : cache_entry_new(&record->id, &record->key);

	if (!entry)
		return -ENOMEM;
	entry->size = record->size;
	entry->chunks = record->chunks;
	entry->used_ns = record->used_ns;
	entry->list = findings->lent ? CACHE_LENT : record->list;
	entry->verified = entry->flushed = entry->list == CACHE_PINNED && findings->index.final;
	entry->disk = findings->lent ? 0
				     : (uint32_t)cache_charge(cache, entry->size, entry->chunks);
	findings->entries[findings->count++] = entry;
	return 0;
}

/* Completes RECORD from its file. */
static int examine(const struct block_cache *cache, int dir_fd, struct cache_record *record)
{
	const struct cache_entry entry = {.id = record->id, .fd = -1};
	struct cache_header header;
	struct stat st;
	CLEANUP(fd_close) int fd = cache_open_entry(cache, dir_fd, &entry, O_RDONLY, &header);

	if (fd < 0)
		return fd;
	if (record->used_ns == 0 && fstat(fd, &st) == 0)
		record->used_ns =
			(uint64_t)st.st_mtim.tv_sec * 1000000000U + (uint64_t)st.st_mtim.tv_nsec;
	record->size = (uint32_t)header.file.head.size;
	record->chunks = header.chunks;
	return block_key_parse(header.file.key, &record->key);
}

/* Examines one directory entry. Foreign files are left alone. */
static int look_at(struct block_cache *cache, struct findings *findings, const char *name)
{
	struct cache_record record = {};

	if (strncmp(name, CACHE_FILE_TEMPORARY, strlen(CACHE_FILE_TEMPORARY)) == 0) {
		if (!findings->lent)
			(void)unlinkat(findings->fd, name, 0);
		return 0;
	}
	if (strlen(name) != HASH_TEXT_LENGTH || hash_parse(name, &record.id) < 0)
		return 0;
	/* A sparse file may have grown since an index that is not final. */
	const bool known = cache_index_find(&findings->index, &record) &&
			   record.size <= cache->block_size &&
			   (findings->index.final || record.chunks == CACHE_WHOLE);
	const int r = known ? 0 : examine(cache, findings->fd, &record);
	if (r == 0)
		return add_finding(cache, findings, &record);
	if (r == -EINVAL || r == -ENOENT || findings->lent)
		return 0;
	if (cache_lacks_resources(r))
		return r;
	cache->damaged++;
	(void)unlinkat(findings->fd, name, 0);
	return 0;
}

static int compare_age(const void *a, const void *b)
{
	const struct cache_entry *const *left = a, *const *right = b;

	return (*left)->used_ns < (*right)->used_ns ? -1 : (*left)->used_ns > (*right)->used_ns;
}

static int load_directory(struct block_cache *cache, int fd, bool lent)
{
	CLEANUP(findings_done) struct findings findings = {.fd = fd, .lent = lent};
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	cache_index_load(fd, !lent, &findings.index);
	int r = dir_iter_open(fd, ".", &it);
	while (dir_iter_next(&it, &r))
		r = look_at(cache, &findings, it.name);
	if (r < 0 || findings.count == 0)
		return r;
	qsort((void *)findings.entries, findings.count, sizeof(struct cache_entry *), compare_age);
	for (size_t i = 0; i < findings.count; i++) {
		if (cache_table_find(&cache->table, &findings.entries[i]->id))
			continue; /* this cache has its own copy */
		cache_table_insert(&cache->table, findings.entries[i]);
		findings.entries[i] = nullptr;
	}
	return 0;
}

/* Errors are ignored: what the second cache cannot supply is fetched. */
static void load_lent(struct block_cache *cache, const char *dir)
{
	char path[PATH_MAX];

	int n = snprintf(path, sizeof(path), "%s/cloud_page_cache/%s", dir, cache->name);
	if (n < 0 || (size_t)n >= sizeof(path))
		return;
	cache->lent_fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (cache->lent_fd >= 0)
		(void)load_directory(cache, cache->lent_fd, true);
}

static int load_own(struct block_cache *cache, const char *dir, struct reterr *err)
{
	cache->store_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int fd = cache->store_fd < 0 ? -errno : open_dir(cache);
	if (fd < 0)
		return reterr_set(err, fd, "cannot open the cache %s/cloud_page_cache/%s: %s", dir,
				  cache->name, strerror(-fd));
	cache->dir_fd = fd;
	int r = load_directory(cache, fd, false);
	if (r < 0)
		return reterr_set(err, r, "cannot read the cache %s/cloud_page_cache/%s: %s", dir,
				  cache->name, strerror(-r));
	return 0;
}

int cache_load(struct block_cache *cache, const char *dir, const char *lent, struct reterr *err)
{
	const int r = cache->temporary ? 0 : load_own(cache, dir, err);
	if (r == 0 && lent)
		load_lent(cache, lent);
	return r;
}
