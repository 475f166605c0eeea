/*
 * Reads, writes and evicts the block cache's files.
 *
 * Space is reserved before it is written, and stays charged until its file is unlinked. So the
 * unpinned files never grow beyond the limit. The surplus of a pinned file exceeds it only during its write.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "cloud/read/block_cache.h"

/* ---- Space ---- */

uint64_t cache_charge(const struct block_cache *cache, uint64_t size, uint32_t chunks)
{
	const uint64_t present = (uint64_t)__builtin_popcount(chunks) * cache->chunk_size;
	const uint64_t disk = cache_file_disk(present < size ? present : size);

	return disk > cache->charge_min ? disk : cache->charge_min;
}

/* Makes ENTRY, which is not busy, the caller's alone. Temporarily releases the lock. */
static void latch(struct block_cache *cache, struct cache_entry *entry)
{
	entry->busy = true;
	while (entry->readers > 0)
		cond_wait(&cache->changed, &cache->lock);
}

/* Temporarily releases the lock. */
static void unlink_entry(struct block_cache *cache, struct cache_entry *entry, bool remember)
{
	const bool named = !cache->temporary && entry->list != CACHE_LENT;
	char name[CACHE_FILE_NAME_SIZE];

	latch(cache, entry);
	mutex_unlock(&cache->lock);
	fd_close(&entry->fd);
	if (named)
		(void)unlinkat(cache->dir_fd, hash_format(&entry->id, name), 0);
	mutex_lock(&cache->lock);
	cache_table_remove(&cache->table, entry, remember);
	cache_entry_free(entry);
	cache_mark_dirty(cache);
	(void)pthread_cond_broadcast(&cache->changed);
}

void cache_drop(struct block_cache *cache, struct cache_entry *entry)
{
	unlink_entry(cache, entry, false);
}

bool cache_confirm(struct block_cache *cache, struct cache_entry *entry)
{
	char name[CACHE_FILE_NAME_SIZE];

	if (cache->temporary || entry->list == CACHE_LENT)
		return true;
	entry->readers++;
	mutex_unlock(&cache->lock);
	const bool exists = faccessat(cache->dir_fd, hash_format(&entry->id, name), F_OK, 0) == 0 ||
			    errno != ENOENT;
	mutex_lock(&cache->lock);
	entry->readers--;
	if (entry->busy) {
		(void)pthread_cond_broadcast(&cache->changed);
		return false;
	}
	if (!exists) {
		cache->damaged++;
		cache_drop(cache, entry);
	}
	return exists;
}

/* The chunks of ENTRY that overlap its pins or the chunks KEPT of its block. A delta has its own grid. */
static uint32_t chunks_to_keep(const struct block_cache *cache, const struct cache_entry *entry,
			       uint32_t kept)
{
	const uint32_t pinned = cache_pinned_chunks(cache, &entry->block);
	uint32_t chunks = 0;

	/* After a restart, the pins are not known yet. */
	if ((entry->list == CACHE_PINNED && !pinned) ||
	    (uint64_t)entry->from + entry->size > cache->block_size)
		return entry->chunks;
	for (uint64_t at = 0; at < entry->size; at += cache->chunk_size) {
		const uint64_t end = at + cache->chunk_size < entry->size ? at + cache->chunk_size
									  : entry->size;
		if ((kept | pinned) &
		    cache_chunks_between(cache, entry->from + at, entry->from + end))
			chunks |= cache_chunks_between(cache, at, end);
	}
	chunks &= entry->chunks;
	/* Readers take a small object only as a whole. */
	const bool whole = entry->solid || entry->size <= 2 * cache->chunk_size ||
			   chunks == cache_chunks_between(cache, 0, entry->size);
	return chunks && whole ? entry->chunks : chunks;
}

bool cache_may_trim(const struct block_cache *cache, const struct cache_entry *entry, uint32_t kept)
{
	return entry->list != CACHE_LENT && chunks_to_keep(cache, entry, kept) != entry->chunks;
}

void cache_recharge(struct block_cache *cache, struct cache_entry *entry)
{
	const uint64_t disk = cache_charge(cache, entry->size, entry->chunks);
	const uint32_t kept = entry->list == CACHE_PINNED ? chunks_to_keep(cache, entry, 0)
							  : entry->chunks;

	if (entry->list != CACHE_LENT)
		cache_table_charge(&cache->table, entry, disk,
				   disk - cache_charge(cache, entry->size, kept));
}

void cache_trim(struct block_cache *cache, struct cache_entry *entry, uint32_t kept)
{
	latch(cache, entry);
	struct cache_header header = {.chunks = entry->chunks};
	const bool flush = entry->list == CACHE_PINNED;
	/* From here on, no new pin relies on the other chunks. */
	const uint32_t chunks = entry->chunks = chunks_to_keep(cache, entry, kept);
	if (chunks == 0) {
		cache_drop(cache, entry);
		return;
	}
	mutex_unlock(&cache->lock);
	int fd = cache_open_entry(cache, cache->dir_fd, entry, O_RDWR, &header);
	header.chunk_size = cache->chunk_size;
	const int r = fd < 0                  ? fd
		      : chunks == CACHE_WHOLE ? 0
					      : cache_file_trim(fd, &header, chunks, flush);
	fd_close(&fd);
	mutex_lock(&cache->lock);
	entry->chunks = header.chunks;
	entry->solid = r < 0; /* if the file is damaged, its next reader drops it */
	entry->busy = false;
	cache_recharge(cache, entry);
	cache_mark_dirty(cache);
	(void)pthread_cond_broadcast(&cache->changed);
}

/* Frees the oldest surplus, or returns false. Temporarily releases the lock. */
static bool trim_surplus(struct block_cache *cache)
{
	struct cache_entry *entry = cache->table.surplus ? cache->table.lists[CACHE_PINNED].oldest
							 : nullptr;

	while (entry && (entry->surplus == 0 || entry->busy || entry->readers > 0))
		entry = entry->newer;
	if (!entry)
		return false;
	cache_trim(cache, entry, 0);
	return true;
}

static bool fits(const struct block_cache *cache, uint64_t need)
{
	const struct cache_table *table = &cache->table;
	const uint64_t count = table->lists[CACHE_PROBATION].count + table->lists[CACHE_MAIN].count;

	return cache_table_size(table) + cache->reserved + need <= table->size_max &&
	       (!cache->budget || need == 0 || count < CACHE_FILES_MAX);
}

bool cache_make_space(struct block_cache *cache, uint64_t need, bool coldest)
{
	while (!fits(cache, need)) {
		struct cache_entry *victim = coldest ? cache_table_coldest(&cache->table)
						     : cache_table_victim(&cache->table);
		if ((!victim || cache->table.surplus > cache->table.size_max / 2) &&
		    trim_surplus(cache))
			continue;
		if (!victim || need > cache->table.size_max)
			return false;
		cache->evictions++;
		unlink_entry(cache, victim, true);
	}
	return true;
}

/* ---- Reading ---- */

/* Whether R means a corrupt cache file rather than a failure of the system. */
static bool is_damage(int r)
{
	return r == -EBADMSG || r == -ENOENT || r == -EIO || r == -EINVAL || r == -EUCLEAN;
}

int cache_open_entry(const struct block_cache *cache, int dir_fd, const struct cache_entry *entry,
		     int access, struct cache_header *ret)
{
	CLEANUP(fd_close)
	int fd = entry->fd < 0 ? cache_file_open(dir_fd, &entry->id, access)
			       : fcntl(entry->fd, F_DUPFD_CLOEXEC, 0);
	if (fd < 0)
		return entry->fd < 0 ? fd : -EMFILE;
	const int r = cache_file_load(fd, &entry->id, ret);
	if (r < 0)
		return r;
	if (ret->chunks != CACHE_WHOLE && ret->chunk_size != cache->chunk_size)
		return -EBADMSG;
	return fd_take(&fd);
}

/* Makes ENTRY agree with its file. The saved index may have been out of date. */
static void adopt(struct block_cache *cache, struct cache_entry *entry,
		  const struct cache_header *header)
{
	entry->size = (uint32_t)header->file.head.size;
	entry->chunks = header->chunks;
	cache_recharge(cache, entry);
}

/* Without the lock. Supplies the page checksums of a file from an older version. */
static int supply_sums(struct block_cache *cache, struct cache_entry *entry, int fd,
		       struct cache_header *header)
{
	const size_t size = cache_file_pages(header->file.head.size) * sizeof(uint64_t);

	mutex_lock(&cache->lock);
	const bool known = entry->sums && entry->sums[0] == size;
	if (known)
		memcpy(header->sums, entry->sums + 1, size);
	mutex_unlock(&cache->lock);
	const int r = known ? 0 : cache_file_verify(fd, header);
	uint64_t *sums = known || r < 0 ? nullptr : malloc(sizeof(*sums) + size);
	if (!sums)
		return r;
	sums[0] = size;
	memcpy(sums + 1, header->sums, size);
	mutex_lock(&cache->lock);
	free(entry->sums);
	entry->sums = sums;
	mutex_unlock(&cache->lock);
	return 0;
}

int cache_read_entry(struct block_cache *cache, struct cache_entry *entry, void *data, size_t size,
		     uint64_t offset, size_t *ret, struct block_head *ret_head)
{
	const int dir_fd = entry->list == CACHE_LENT ? cache->lent_fd : cache->dir_fd;
	struct cache_header header = {};

	if (entry->busy) {
		cond_wait(&cache->changed, &cache->lock);
		return -EAGAIN;
	}
	entry->readers++;
	mutex_unlock(&cache->lock);
	int fd = cache_open_entry(cache, dir_fd, entry, O_RDONLY, &header);
	int r = fd < 0                       ? fd
		: header.summed || size == 0 ? 0
					     : supply_sums(cache, entry, fd, &header);
	if (r == 0)
		r = cache_file_read(fd, &header, data, size, offset, ret);
	fd_close(&fd);
	mutex_lock(&cache->lock);
	if (--entry->readers == 0 && entry->busy)
		(void)pthread_cond_broadcast(&cache->changed);
	if (r == 0 || r == -ENODATA)
		adopt(cache, entry, &header);
	if (r == 0 && data)
		cache_table_read(&cache->table, &entry->id, entry->size, offset, size,
				 cache_now_ns(cache));
	if (r == 0 && ret_head)
		*ret_head = header.file.head;
	if (!is_damage(r))
		return r;
	if (!entry->busy) {
		cache->damaged++;
		cache_drop(cache, entry);
	}
	return -EAGAIN;
}

uint32_t cache_chunks_on_disk(const struct block_cache *cache, const struct hash *id,
			      uint64_t object_size)
{
	const struct cache_entry *entry = cache_table_find(&cache->table, id);

	return entry && (entry->chunks == CACHE_WHOLE || entry->size == object_size) ? entry->chunks
										     : 0;
}

/* ---- Writing ---- */

/* A call of cache_write(). An object has one at a time. */
struct cache_writer {
	struct cache_writer *next;
	struct cache_entry *entry; /* the new one, which is not in the table yet */
	struct cache_entry *old;   /* latched; may be nullptr */
	bool extends;              /* OLD's file; otherwise it is replaced */
	struct cache_piece piece;
	struct cache_header header;
};

bool cache_is_writing(const struct block_cache *cache, const struct cache_block *block)
{
	const struct cache_writer *writer = cache->writers;

	while (writer && memcmp(&writer->entry->block, block, sizeof(*block)) != 0)
		writer = writer->next;
	return writer != nullptr;
}

static bool is_contended(const struct block_cache *cache, const struct hash *id)
{
	const struct cache_entry *entry = cache_table_find(&cache->table, id);
	const struct cache_writer *writer = cache->writers;

	while (writer && !hash_equal(&writer->entry->id, id))
		writer = writer->next;
	return writer || (entry && entry->busy);
}

/* Without the lock. -EBADMSG the file must be replaced. */
static int extend_file(const struct block_cache *cache, struct cache_writer *writer)
{
	struct cache_header header = {};
	CLEANUP(fd_close)
	int fd = cache_open_entry(cache, cache->dir_fd, writer->old, O_RDWR, &header);

	if (fd < 0)
		return is_damage(fd) ? -EBADMSG : fd;
	if (header.file.head.size != writer->entry->size || header.chunks == CACHE_WHOLE)
		return -EBADMSG;
	writer->header = header;
	const int r = cache_file_extend(fd, &writer->header, &writer->piece);
	if (r == 0)
		writer->entry->fd = fd_take(&writer->old->fd);
	return r;
}

/* Without the lock. */
static int write_file(const struct block_cache *cache, struct cache_writer *writer, uint64_t number)
{
	int r = writer->extends ? extend_file(cache, writer) : -EBADMSG;

	if (r != -EBADMSG)
		return r;
	if (!cache->temporary) {
		r = cache_file_write(cache->dir_fd, number, &writer->header, &writer->piece);
		if (r != -ENOENT)
			return r;
		cache_restore_directory(cache);
		return cache_file_write(cache->dir_fd, number, &writer->header, &writer->piece);
	}
	r = cache_file_write_unnamed(cache->dir_fd, &writer->header, &writer->piece);
	writer->entry->fd = r < 0 ? -1 : r;
	return r < 0 ? r : 0;
}

static bool is_pinned(const struct block_cache *cache, const struct cache_writer *writer)
{
	return cache_pinned_chunks(cache, &writer->entry->block) != 0 ||
	       (writer->old && writer->old->list == CACHE_PINNED);
}

/* Puts the new entry in the place of the old one. */
static void publish(struct block_cache *cache, struct cache_writer *writer, bool warm)
{
	struct cache_entry *entry = writer->entry, *old = writer->old;

	if (is_pinned(cache, writer))
		entry->list = CACHE_PINNED;
	else if (warm || (old && old->list == CACHE_MAIN))
		entry->list = CACHE_MAIN;
	entry->used_ns = cache_now_ns(cache);
	entry->flushed = writer->piece.flush;
	entry->verified = warm && (!old || old->verified);
	if (old)
		cache_table_remove(&cache->table, old, false);
	cache_table_insert(&cache->table, entry);
	if (old)
		entry->use = old->use;
	cache_entry_free(old);
	adopt(cache, entry, &writer->header);
	cache->pins_changed |= entry->list == CACHE_PINNED;
	cache_mark_dirty(cache);
	writer->entry = writer->old = nullptr;
}

/* Temporarily releases the lock. */
static int write_chunks(struct block_cache *cache, struct cache_writer *writer, uint32_t chunks,
			bool warm)
{
	struct cache_entry *old = cache_table_find(&cache->table, &writer->entry->id);
	const uint32_t size = writer->entry->size;

	if (old && old->list == CACHE_LENT) /* it stays: its chunks may be the last copy */
		old = nullptr;
	writer->old = old;
	if (old)
		latch(cache, old);
	writer->extends = old && writer->piece.partial && old->size == size;
	writer->piece.flush = old && old->list == CACHE_PINNED;
	uint64_t need = writer->extends
				? cache_charge(cache, size, chunks | old->chunks) - old->disk
				: cache_charge(cache, size, chunks);
	if (is_pinned(cache, writer))
		need = 0;
	else if (!cache_make_space(cache, need, warm))
		return -ENOSPC;
	const uint64_t number = cache->files++;
	cache->reserved += need;
	mutex_unlock(&cache->lock);
	const int r = write_file(cache, writer, number);
	mutex_lock(&cache->lock);
	cache->reserved -= need;
	if (r == 0)
		publish(cache, writer, warm);
	return r;
}

int cache_write(struct block_cache *cache, const struct cache_file *file,
		const struct cache_piece *piece, bool warm)
{
	const struct hash id = hash_of(file->key, strlen(file->key));
	const uint32_t chunks =
		piece->partial ? cache_chunks_of(cache->chunk_size, piece->from, piece->size)
			       : CACHE_WHOLE;
	struct cache_writer writer = {.piece = *piece,
				      .header = {.file = *file, .chunk_size = cache->chunk_size}};
	struct block_key key;

	if (block_key_parse(file->key, &key) < 0)
		return -EINVAL;
	while (is_contended(cache, &id))
		cond_wait(&cache->changed, &cache->lock);
	if (!(chunks & ~cache_chunks_on_disk(cache, &id, file->head.size)))
		return 0;
	writer.entry = cache_entry_new(&id, &key);
	if (!writer.entry)
		return -ENOMEM;
	writer.entry->size = (uint32_t)file->head.size;
	if (piece->partial)
		writer.header.file.head =
			(struct block_head){.size = file->head.size, .first_frame = BLOCK_NO_FRAME};
	writer.next = cache->writers;
	cache->writers = &writer;

	const int r = write_chunks(cache, &writer, chunks, warm);
	struct cache_writer **link = &cache->writers;
	while (*link != &writer)
		link = &(*link)->next;
	*link = writer.next;
	if (writer.old)
		writer.old->busy = false;
	cache_entry_free(writer.entry);
	(void)pthread_cond_broadcast(&cache->changed);
	if (cache->table.surplus > 0)
		(void)cache_make_space(cache, 0, warm);
	return r;
}

/* ---- For fetches ---- */

static size_t size_of(const struct fetch *fetch)
{
	return fetch->partial ? fetch->size : (size_t)fetch->file.head.size;
}

bool cache_keep(struct block_cache *cache, struct fetch *fetch)
{
	const struct cache_piece piece = {.data = fetch->buffer,
					  .size = size_of(fetch),
					  .capacity = fetch->partial ? fetch->size
								     : (size_t)cache->block_size,
					  .partial = fetch->partial,
					  .from = fetch->partial ? fetch->from : 0};

	fetch->writing = true;
	const int r = cache_write(cache, &fetch->file, &piece, fetch->warm);
	fetch->writing = false;
	if (cache->unwritten == 0)
		cache->unwritten = r;
	(void)pthread_cond_broadcast(&cache->changed);
	return r == 0;
}

void cache_note_read(struct block_cache *cache, const struct fetch *fetch, uint64_t offset,
		     size_t size)
{
	cache_table_read(&cache->table, &fetch->id, fetch->file.head.size, offset, size,
			 cache_now_ns(cache));
}

static bool has_space(const struct block_cache *cache, const struct fetch *fetch)
{
	return fits(cache, cache_charge(cache, size_of(fetch), CACHE_WHOLE));
}

bool cache_is_needed(const struct block_cache *cache, const struct fetch *fetch)
{
	return cache_table_is_reread(&cache->table, &fetch->id, fetch->file.head.size) ||
	       (cache->downloading && has_space(cache, fetch));
}

bool cache_is_worth(const struct block_cache *cache, const struct fetch *fetch)
{
	return cache_is_needed(cache, fetch) ||
	       cache_table_admits(&cache->table, has_space(cache, fetch), cache_now_ns(cache));
}
