/*
 * The block cache's directory: loading it, adding files and evicting them.
 *
 * `used + reserved <= size_max` always holds: RESERVED counts a file before it is created, and USED
 * until it is unlinked. Every file has a header, so this also bounds the table.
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
#include "base/dir_iter.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "cloud/read/block_cache.h"

enum {
	MEMORY_SIZE = 32 << 20, /* a cache in memory holds this much, and MEMORY_BLOCKS more */
	MEMORY_BLOCKS = 2,
	DESCRIPTORS_PART = 4, /* a temporary cache uses this fraction of RLIMIT_NOFILE */
};

/* ---- Eviction and insertion ---- */

uint64_t cache_charge(const struct block_cache *cache, uint64_t size)
{
	const uint64_t disk = cache_file_disk(size);
	return disk > cache->charge_min ? disk : cache->charge_min;
}

/* ENTRY is busy and unpinned, so the caller owns it. Temporarily releases the lock. */
static void unlink_entry(struct block_cache *cache, struct cache_entry *entry, bool remember)
{
	char name[CACHE_FILE_NAME_SIZE];
	(void)cache_file_name(entry->file.key, name);
	mutex_unlock(&cache->lock);
	if (entry->unnamed)
		fd_close(&entry->fd);
	else if (!entry->lent)
		(void)unlinkat(cache->dir_fd, name, 0);
	mutex_lock(&cache->lock);
	invariant(cache->used >= entry->disk);
	cache->used -= entry->disk;
	cache_table_remove(&cache->table, entry, remember);
	cache->dirty = true;
	cache_entry_free(entry);
	(void)pthread_cond_broadcast(&cache->changed);
}

void cache_drop(struct block_cache *cache, struct cache_entry *entry)
{
	entry->busy = true;
	while (entry->pins > 0)
		cond_wait(&cache->changed, &cache->lock);
	unlink_entry(cache, entry, false);
}

/* Evicts until NEED bytes can be reserved, or returns false. Temporarily releases the lock. */
static bool reserve_space(struct block_cache *cache, uint64_t need, bool warm)
{
	if (need > cache->table.size_max)
		return false;
	while (cache->table.size_max - need < cache->used + cache->reserved) {
		struct cache_entry *victim = warm ? cache_table_coldest(&cache->table)
						  : cache_table_victim(&cache->table);
		if (!victim)
			return false;
		victim->busy = true;
		cache->evictions++;
		unlink_entry(cache, victim, true);
	}
	cache->reserved += need;
	return true;
}

static void add_entry(struct block_cache *cache, struct cache_entry *entry)
{
	mutex_assert_held(&cache->lock);
	invariant(!cache_table_find(&cache->table, &entry->id));
	cache->used += entry->disk;
	cache_table_insert(&cache->table, entry, cache->clock->now_ms(cache->clock));
	cache->dirty |= !entry->lent;
}

static struct cache_entry *entry_new(const struct cache_file *file)
{
	struct cache_entry *entry = calloc(1, sizeof(*entry));
	if (!entry)
		return NULL;
	entry->id = hash_of(file->key, strlen(file->key));
	entry->file = *file;
	entry->disk = cache_file_disk(file->head.size);
	return entry;
}

static bool not_kept(struct block_cache *cache, struct cache_entry *entry, int why)
{
	mutex_assert_held(&cache->lock);
	cache_entry_free(entry);
	if (cache->unwritten == 0)
		cache->unwritten = why;
	return false;
}

static int write_entry(const struct block_cache *cache, uint64_t number, void *data,
		       struct cache_entry *entry)
{
	const size_t capacity = (size_t)cache->block_size;

	if (!cache->temporary)
		return cache_file_write(cache->dir_fd, number, &entry->file, data, capacity);
	entry->fd = cache_file_write_unnamed(cache->dir_fd, &entry->file, data, capacity);
	entry->unnamed = entry->fd >= 0;
	return entry->unnamed ? 0 : entry->fd;
}

static bool keep(struct block_cache *cache, const struct fetch *fetch)
{
	struct cache_entry *entry = entry_new(&fetch->file);
	if (!entry)
		return not_kept(cache, NULL, -ENOMEM);
	entry->disk = cache_charge(cache, fetch->file.head.size);
	if (!reserve_space(cache, entry->disk, fetch->warm))
		return not_kept(cache, entry, -ENOSPC);
	uint64_t number = cache->files++;
	mutex_unlock(&cache->lock);
	int r = write_entry(cache, number, fetch->buffer, entry);
	mutex_lock(&cache->lock);
	cache->reserved -= entry->disk;
	if (r < 0) /* a full disk, most likely */
		return not_kept(cache, entry, r);
	add_entry(cache, entry);
	if (fetch->warm)
		cache_table_promote(&cache->table, entry);
	cache_wake(cache);
	return true;
}

bool cache_keep(struct block_cache *cache, struct fetch *fetch)
{
	fetch->writing = true;
	const bool kept = keep(cache, fetch);
	fetch->writing = false;
	(void)pthread_cond_broadcast(&cache->changed);
	return kept;
}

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

static int open_dir(const char *dir, const char *name)
{
	int store_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (store_fd < 0)
		return -errno;
	int all_fd = enter(store_fd, "cloud_page_cache");
	(void)close(store_fd);
	if (all_fd < 0)
		return all_fd;
	int fd = enter(all_fd, name);
	(void)close(all_fd);
	return fd;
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

struct found {
	struct cache_entry *entry;
	uint64_t used_ns;
};

struct findings {
	int fd;    /* of the directory */
	bool lent; /* it is only read */
	struct found *found;
	size_t count, capacity;
};

static void findings_done(struct findings *findings)
{
	for (size_t i = 0; i < findings->count; i++)
		cache_entry_free(findings->found[i].entry);
	free(findings->found);
}

static int add_finding(struct findings *findings, const struct cache_file *file, uint64_t used_ns)
{
	int r = array_reserve(&findings->found, &findings->capacity, findings->count + 1,
			      sizeof(*findings->found));
	if (r < 0)
		return r;
	struct cache_entry *entry = entry_new(file);
	if (!entry)
		return -ENOMEM;
	entry->lent = findings->lent;
	entry->disk = findings->lent ? 0 : entry->disk;
	findings->found[findings->count++] = (struct found){.entry = entry, .used_ns = used_ns};
	return 0;
}

/* Examines one directory entry. Foreign files are left alone. */
static int look_at(struct block_cache *cache, struct findings *findings, const char *name)
{
	struct hash id;
	struct cache_file file;
	uint64_t used_ns;
	if (strncmp(name, CACHE_FILE_TEMPORARY, strlen(CACHE_FILE_TEMPORARY)) == 0) {
		if (!findings->lent)
			(void)unlinkat(findings->fd, name, 0);
		return 0;
	}
	if (strlen(name) != HASH_TEXT_LENGTH || hash_parse(name, &id) < 0)
		return 0;
	int r = cache_file_load(findings->fd, name, &file, &used_ns);
	if (r == 0)
		return add_finding(findings, &file, used_ns);
	if (r == -EINVAL || r == -ENOENT || findings->lent)
		return 0;
	cache->damaged++;
	(void)unlinkat(findings->fd, name, 0);
	return 0;
}

static int look_around(struct block_cache *cache, struct findings *findings)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	int r = dir_iter_open(findings->fd, ".", &it);
	while (dir_iter_next(&it, &r))
		r = look_at(cache, findings, it.name);
	return r;
}

static int compare_age(const void *a, const void *b)
{
	const struct found *left = a, *right = b;
	return left->used_ns < right->used_ns ? -1 : left->used_ns > right->used_ns;
}

/* Inserts the files, and evicts down to the limit, which may have been lowered. */
static void fill_table(struct block_cache *cache, struct findings *findings)
{
	if (findings->count)
		qsort(findings->found, findings->count, sizeof(*findings->found), compare_age);
	mutex_lock(&cache->lock);
	for (size_t i = 0; i < findings->count; i++) {
		struct cache_entry *entry = findings->found[i].entry;
		if (cache_table_find(&cache->table, &entry->id))
			cache_entry_free(entry); /* this cache has its own copy */
		else
			add_entry(cache, entry);
	}
	findings->count = 0;
	(void)reserve_space(cache, 0, false);
	cache->evictions = 0;
	mutex_unlock(&cache->lock);
}

/* Errors are ignored: what the second cache cannot supply is fetched. */
static void load_lent(struct block_cache *cache, const char *dir)
{
	char path[PATH_MAX];

	int n = snprintf(path, sizeof(path), "%s/cloud_page_cache/%s", dir, cache->name);
	if (n < 0 || (size_t)n >= sizeof(path))
		return;
	cache->lent_fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	CLEANUP(findings_done) struct findings findings = {.fd = cache->lent_fd, .lent = true};
	if (cache->lent_fd >= 0 && look_around(cache, &findings) == 0)
		fill_table(cache, &findings);
}

static int load_own(struct block_cache *cache, const char *dir, struct reterr *err)
{
	CLEANUP(findings_done) struct findings findings = {0};
	int fd = open_dir(dir, cache->name);
	if (fd < 0)
		return reterr_set(err, fd, "cannot open the cache %s/cloud_page_cache/%s: %s", dir,
				  cache->name, strerror(-fd));
	cache->dir_fd = findings.fd = fd;
	int r = look_around(cache, &findings);
	if (r < 0)
		return reterr_set(err, r, "cannot read the cache %s/cloud_page_cache/%s: %s", dir,
				  cache->name, strerror(-r));
	fill_table(cache, &findings);
	return 0;
}

int cache_load(struct block_cache *cache, const char *dir, const char *lent, struct reterr *err)
{
	const int r = cache->temporary ? 0 : load_own(cache, dir, err);
	if (r == 0 && lent)
		load_lent(cache, lent);
	return r;
}
