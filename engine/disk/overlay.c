/*
 * A path that has been changed has an entry, which hides the lower disk's. A file's blocks are in
 * the scratch file once they are written, and until then in the lower file or zero. One mutex
 * guards all of it, also during I/O.
 */
#include "engine/disk/overlay.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/fd.h"
#include "base/hash_table.h"
#include "base/lock.h"
#include "base/slice.h"

struct contents {
	unsigned refs; /* its entry, and each open file */
	char lower_path[DISK_PATH_MAX + 1];
	uint64_t lower_size; /* the prefix of that file which shows through */
	uint64_t size;
	uint32_t *blocks; /* their positions in the scratch file, from 1; 0: not written */
	size_t block_count;
};

enum entry_kind { ENTRY_REMOVED, ENTRY_FILE, ENTRY_DIRECTORY };

struct entry {
	struct hash_link link;
	enum entry_kind kind;
	struct contents *contents; /* of a file */
	char path[DISK_PATH_MAX + 1];
};

struct overlay {
	struct disk base;
	struct disk *lower;
	struct mutex lock;
	struct hash_table entries;
	int scratch; /* opened by the first write */
	uint32_t scratch_blocks;
};

struct overlay_file {
	struct disk_file base;
	struct contents *contents;
	struct disk_file *lower; /* nullptr if nothing shows through */
};

static struct overlay *lock_disk(struct disk *disk)
{
	struct overlay *overlay = (struct overlay *)disk;

	mutex_lock(&overlay->lock);
	return overlay;
}

/* Returns R. */
static int unlock_disk(struct overlay *overlay, int r)
{
	mutex_unlock(&overlay->lock);
	return r;
}

static struct disk *lower_of(struct disk *disk)
{
	return ((struct overlay *)disk)->lower;
}

/* ---- Names ----------------------------------------------------------------------------------- */

static void contents_unref(struct contents *contents)
{
	if (!contents || --contents->refs > 0)
		return;
	free(contents->blocks);
	free(contents);
}

static struct entry *find_entry(const struct overlay *overlay, const char *path)
{
	return HASH_ENTRY(hash_table_find(&overlay->entries, path, strlen(path)), struct entry,
			  link);
}

static int set_entry(struct overlay *overlay, const char *path, enum entry_kind kind,
		     struct contents *contents)
{
	struct entry *entry = find_entry(overlay, path);

	if (!entry) {
		entry = calloc(1, sizeof(*entry));
		if (!entry)
			return -ENOMEM;
		(void)snprintf(entry->path, sizeof(entry->path), "%s", path);
		hash_table_insert(&overlay->entries, &entry->link, entry->path,
				  strlen(entry->path));
	}
	entry->kind = kind;
	if (contents == entry->contents)
		return 0;
	if (contents)
		contents->refs++;
	contents_unref(entry->contents);
	entry->contents = contents;
	return 0;
}

static int new_contents(const char *lower_path, uint64_t size, struct contents **ret)
{
	struct contents *contents = malloc(sizeof(*contents));

	if (!contents)
		return -ENOMEM;
	*contents = (struct contents){.refs = 1, .lower_size = size, .size = size};
	(void)snprintf(contents->lower_path, sizeof(contents->lower_path), "%s", lower_path);
	*ret = contents;
	return 0;
}

/* Returns a reference to the contents of the file PATH. */
static int find_contents(struct overlay *overlay, const char *path, struct contents **ret)
{
	const struct entry *entry = find_entry(overlay, path);
	struct disk_file *lower;
	uint64_t size = 0;

	if (entry && entry->kind != ENTRY_FILE)
		return entry->kind == ENTRY_REMOVED ? -ENOENT : -EISDIR;
	if (entry) {
		entry->contents->refs++;
		*ret = entry->contents;
		return 0;
	}
	int r = disk_open(overlay->lower, path, DISK_READ, &lower);
	if (r < 0)
		return r;
	r = disk_size(lower, &size);
	disk_close(lower);
	return r < 0 ? r : new_contents(path, size, ret);
}

static int overlay_mkdir(struct disk *disk, const char *path)
{
	struct overlay *overlay = lock_disk(disk);
	return unlock_disk(overlay, set_entry(overlay, path, ENTRY_DIRECTORY, nullptr));
}

static int overlay_rmdir(struct disk *disk, const char *path)
{
	struct overlay *overlay = lock_disk(disk);
	return unlock_disk(overlay, set_entry(overlay, path, ENTRY_REMOVED, nullptr));
}

/* TO may be nullptr. */
static int overlay_rename(struct disk *disk, const char *from, const char *to)
{
	struct overlay *overlay = lock_disk(disk);
	struct contents *contents = nullptr;

	int r = find_contents(overlay, from, &contents);
	if (r == 0)
		r = set_entry(overlay, from, ENTRY_REMOVED, nullptr);
	if (r == 0 && to)
		r = set_entry(overlay, to, ENTRY_FILE, contents);
	contents_unref(contents);
	return unlock_disk(overlay, r);
}

static int overlay_unlink(struct disk *disk, const char *path)
{
	return overlay_rename(disk, path, nullptr);
}

struct listing {
	struct overlay *overlay;
	char prefix[DISK_PATH_MAX + 2];
	struct buf names; /* each is 'd' or 'f', the name, and a NUL */
};

static int add_name(struct listing *listing, const char *name, bool is_dir)
{
	int r = buf_append_text(&listing->names, is_dir ? "d" : "f");
	return r < 0 ? r : buf_append(&listing->names, name, strlen(name) + 1);
}

static int add_lower_name(void *arg, const char *name, bool is_dir)
{
	struct listing *listing = arg;
	char path[sizeof(listing->prefix) + NAME_MAX];

	(void)snprintf(path, sizeof(path), "%s%s", listing->prefix, name);
	return find_entry(listing->overlay, path) ? 0 : add_name(listing, name, is_dir);
}

static int collect_names(struct listing *listing, const char *path)
{
	const struct overlay *overlay = listing->overlay;
	const struct entry *directory = find_entry(overlay, path);

	if (directory && directory->kind != ENTRY_DIRECTORY)
		return -ENOENT;
	(void)snprintf(listing->prefix, sizeof(listing->prefix), "%s%s", path, *path ? "/" : "");
	const size_t length = strlen(listing->prefix);
	int r = disk_list(overlay->lower, path, add_lower_name, listing);
	if (r == -ENOENT && directory)
		r = 0;
	for (struct hash_link *link = nullptr;
	     r == 0 && (link = hash_table_next(&overlay->entries, link));) {
		const struct entry *entry = HASH_ENTRY(link, struct entry, link);
		if (entry->kind != ENTRY_REMOVED &&
		    strncmp(entry->path, listing->prefix, length) == 0 &&
		    !strchr(entry->path + length, '/'))
			r = add_name(listing, entry->path + length, entry->kind == ENTRY_DIRECTORY);
	}
	return r;
}

static int overlay_list(struct disk *disk, const char *path, disk_list_fn *fn, void *arg)
{
	struct listing listing = {.overlay = lock_disk(disk), .names.max = (size_t)1 << 30};

	int r = unlock_disk(listing.overlay, collect_names(&listing, path));
	const char *names = (const char *)listing.names.data;
	for (size_t at = 0; r >= 0 && at < listing.names.size; at += strlen(names + at) + 1)
		r = fn(arg, names + at + 1, names[at] == 'd');
	buf_done(&listing.names);
	return r < 0 ? r : 0;
}

/* ---- Files ----------------------------------------------------------------------------------- */

static void overlay_close(struct disk_file *base)
{
	struct overlay_file *file = (struct overlay_file *)base;
	struct overlay *overlay = lock_disk(base->disk);

	contents_unref(file->contents);
	(void)unlock_disk(overlay, 0);
	disk_close(file->lower);
	free(file);
}

static int open_file(struct overlay *overlay, const char *path, unsigned flags,
		     struct overlay_file *file)
{
	const bool create = flags & DISK_CREATE;

	int r = create && flags & DISK_REPLACE ? -ENOENT
					       : find_contents(overlay, path, &file->contents);
	if (create && (r == 0 || r == -ENOENT))
		r = r == 0 ? -EEXIST : new_contents("", 0, &file->contents);
	if (r == 0 && file->contents->lower_size > 0)
		r = disk_open(overlay->lower, file->contents->lower_path,
			      flags & (DISK_READ_ONCE | DISK_READ_EXACT | DISK_READ_FRESH),
			      &file->lower);
	return r == 0 && flags & DISK_WRITE ? set_entry(overlay, path, ENTRY_FILE, file->contents)
					    : r;
}

static int overlay_open(struct disk *disk, const char *path, unsigned flags, struct disk_file **ret)
{
	struct overlay_file *file = calloc(1, sizeof(*file));

	if (!file)
		return -ENOMEM;
	file->base.disk = disk;
	struct overlay *overlay = lock_disk(disk);
	const int r = unlock_disk(overlay, open_file(overlay, path, flags, file));
	if (r < 0)
		overlay_close(&file->base);
	else
		*ret = &file->base;
	return r;
}

static uint32_t position_of(const struct contents *contents, uint64_t offset)
{
	const uint64_t block = offset / DISK_BLOCK_SIZE;
	return block < contents->block_count ? contents->blocks[block] : 0;
}

static size_t within_block(uint64_t offset, size_t size)
{
	const size_t left = DISK_BLOCK_SIZE - (size_t)(offset % DISK_BLOCK_SIZE);
	return size < left ? size : left;
}

/* Reads within one block, or across blocks that were never written. */
static int read_piece(const struct overlay *overlay, const struct overlay_file *file, uint8_t *data,
		      size_t size, uint64_t offset)
{
	const uint64_t position = position_of(file->contents, offset);
	const uint64_t end = file->contents->lower_size;
	size_t got;

	memset(data, 0, size);
	if (position)
		return fd_read_at(overlay->scratch, data, size,
				  position * DISK_BLOCK_SIZE + offset % DISK_BLOCK_SIZE, &got);
	if (offset >= end)
		return 0;
	return disk_read(file->lower, data, end - offset < size ? (size_t)(end - offset) : size,
			 offset, &got);
}

static int overlay_read(struct disk_file *base, void *data, size_t size, uint64_t offset,
			size_t *ret)
{
	const struct overlay_file *file = (struct overlay_file *)base;
	struct overlay *overlay = lock_disk(base->disk);
	const uint64_t left = offset < file->contents->size ? file->contents->size - offset : 0;
	int r = 0;

	*ret = left < size ? (size_t)left : size;
	for (size_t done = 0, piece; r == 0 && done < *ret; done += piece) {
		piece = file->contents->block_count ? within_block(offset + done, *ret - done)
						    : *ret;
		r = read_piece(overlay, file, (uint8_t *)data + done, piece, offset + done);
	}
	return unlock_disk(overlay, r);
}

static int open_scratch(struct overlay *overlay)
{
	const char *directory = secure_getenv("TMPDIR");
	char path[PATH_MAX];

	if (overlay->scratch >= 0)
		return 0;
	(void)snprintf(path, sizeof(path), "%s/protofs.XXXXXX", directory ? directory : "/tmp");
	overlay->scratch = mkostemp(path, O_CLOEXEC);
	return overlay->scratch < 0 || unlink(path) < 0 ? -errno : 0;
}

/* Writes within one block. */
static int write_piece(struct overlay *overlay, struct overlay_file *file, struct slice bytes,
		       uint64_t offset)
{
	struct contents *contents = file->contents;
	const size_t index = (size_t)(offset / DISK_BLOCK_SIZE);
	const uint64_t start = offset - offset % DISK_BLOCK_SIZE;
	uint8_t block[DISK_BLOCK_SIZE] = {};

	if (!position_of(contents, offset) && start >= contents->lower_size && slice_is_zero(bytes))
		return 0;
	const bool whole = offset == start &&
			   (bytes.size == sizeof(block) || offset + bytes.size >= contents->size);
	int r = whole ? 0 : read_piece(overlay, file, block, sizeof(block), start);
	if (r == 0)
		r = open_scratch(overlay);
	if (r == 0)
		r = array_reserve_zeroed(&contents->blocks, &contents->block_count, index + 1,
					 sizeof(*contents->blocks));
	if (r < 0)
		return r;
	memcpy(block + (offset - start), bytes.data, bytes.size);
	if (contents->blocks[index] == 0)
		contents->blocks[index] = ++overlay->scratch_blocks;
	if (lseek(overlay->scratch, (off_t)contents->blocks[index] * DISK_BLOCK_SIZE, SEEK_SET) < 0)
		return -errno;
	return fd_write(overlay->scratch, block, sizeof(block));
}

static int write_vector(struct overlay *overlay, struct overlay_file *file,
			const struct disk_write *write)
{
	uint64_t offset = write->offset;

	for (int i = 0; i < write->iov_count; i++) {
		struct slice rest = {write->iov[i].iov_base, write->iov[i].iov_len}, piece;

		while (rest.size > 0 &&
		       slice_take(&rest, within_block(offset, rest.size), &piece) == 0) {
			const int r = write_piece(overlay, file, piece, offset);
			if (r < 0)
				return r;
			offset += piece.size;
			if (offset > file->contents->size)
				file->contents->size = offset;
		}
	}
	return 0;
}

static int overlay_commit(struct disk *disk, struct disk_job *jobs, size_t count)
{
	struct overlay *overlay = lock_disk(disk);
	int r = 0;

	for (struct disk_job *job = jobs; job < jobs + count; job++) {
		job->result = 0;
		for (unsigned i = 0; i < job->write_count && job->result == 0; i++)
			job->result = write_vector(overlay, (struct overlay_file *)job->file,
						   &job->writes[i]);
		r = r < 0 ? r : job->result;
	}
	return unlock_disk(overlay, r);
}

static int overlay_size(struct disk_file *base, uint64_t *ret)
{
	struct overlay *overlay = lock_disk(base->disk);

	*ret = ((struct overlay_file *)base)->contents->size;
	return unlock_disk(overlay, 0);
}

static int overlay_truncate(struct disk_file *base, uint64_t size)
{
	static const uint8_t zeros[DISK_BLOCK_SIZE];
	struct overlay_file *file = (struct overlay_file *)base;
	struct overlay *overlay = lock_disk(base->disk);
	struct contents *contents = file->contents;
	int r = 0;

	if (position_of(contents, size))
		r = write_piece(overlay, file,
				(struct slice){zeros, within_block(size, sizeof(zeros))}, size);
	for (uint64_t i = size / DISK_BLOCK_SIZE + 1; i < contents->block_count; i++)
		contents->blocks[i] = 0;
	contents->size = size;
	if (size < contents->lower_size)
		contents->lower_size = size;
	return unlock_disk(overlay, r);
}

static int overlay_reserve(struct disk_file *base, uint64_t offset, uint64_t size)
{
	struct overlay *overlay = lock_disk(base->disk);
	struct contents *contents = ((struct overlay_file *)base)->contents;

	if (offset + size > contents->size)
		contents->size = offset + size;
	return unlock_disk(overlay, 0);
}

/* ---- The disk -------------------------------------------------------------------------------- */

static int overlay_flush(struct disk_file *)
{
	return 0;
}

static int overlay_sync_dir(struct disk *, const char *)
{
	return 0;
}

static int overlay_space(struct disk *disk, struct disk_space *ret)
{
	return lower_of(disk)->ops->space(lower_of(disk), ret);
}

static int overlay_identity(struct disk *disk, struct disk_identity *ret)
{
	return lower_of(disk)->ops->identity(lower_of(disk), ret);
}

static int overlay_lock(struct disk *disk, bool, struct reterr *err)
{
	return lower_of(disk)->ops->lock(lower_of(disk), false, err);
}

static void overlay_free(struct disk *disk)
{
	struct overlay *overlay = (struct overlay *)disk;

	for (struct hash_link *link = hash_table_next(&overlay->entries, nullptr); link;) {
		struct entry *entry = HASH_ENTRY(link, struct entry, link);

		link = hash_table_next(&overlay->entries, link);
		contents_unref(entry->contents);
		free(entry);
	}
	hash_table_done(&overlay->entries);
	fd_close(&overlay->scratch);
	disk_free(overlay->lower);
	mutex_done(&overlay->lock);
	free(overlay);
}

int disk_overlay_new(struct disk *lower, struct disk **ret)
{
	static const struct disk_ops ops = {
		.name = "overlay",
		.open = overlay_open,
		.close = overlay_close,
		.read = overlay_read,
		.commit = overlay_commit,
		.flush = overlay_flush,
		.size = overlay_size,
		.truncate = overlay_truncate,
		.reserve = overlay_reserve,
		.mkdir = overlay_mkdir,
		.rmdir = overlay_rmdir,
		.unlink = overlay_unlink,
		.rename = overlay_rename,
		.sync_dir = overlay_sync_dir,
		.list = overlay_list,
		.space = overlay_space,
		.identity = overlay_identity,
		.lock = overlay_lock,
		.free = overlay_free,
	};
	struct overlay *overlay = malloc(sizeof(*overlay));

	if (!overlay)
		return -ENOMEM;
	*overlay = (struct overlay){.base.ops = &ops, .lower = lower, .scratch = -1};
	mutex_init(&overlay->lock, "engine.overlay");
	*ret = &overlay->base;
	return 0;
}
