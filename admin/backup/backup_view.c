/*
 * The segments are inherited, as a clone's are, and this file is their remote. A .sum verifies whole
 * MiBs, while files and metadata are scattered over segments, so the MiBs used last are cached. If a
 * .sum fails, the point's checksum may still vouch for the whole segment.
 */
#include "admin/backup/backup_view.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "base/hash_table.h"
#include "base/lock.h"
#include "cloud/manifest/segment_checksum.h"
#include "engine/damage.h"
#include "process/log.h"
#include "store/store.h"

enum { LINES_MAX = 64 };

/* The checksums of a copy only ever move down this list. */
enum sums_state {
	SUMS_UNREAD,
	SUMS_READ,  /* those of the .sum; none if that is damaged */
	SUMS_FINAL, /* computed from the file, if it matched the point */
};

struct copy {
	struct hash_link link;
	struct uuid uuid;
	enum sums_state state;
	struct checksum_file sums;
};

/* A verified MiB. */
struct line {
	const struct copy *copy; /* NULL: unused */
	size_t index, size;
	uint64_t used;
	uint8_t *data;
};

struct backup_view {
	struct remote_reader reader;
	const struct backup_dir *dir;
	struct store store;
	struct mutex lock; /* guards the rest */
	struct hash_table copies;
	struct line lines[LINES_MAX];
	uint64_t uses;
};

/* ---- Checksums ------------------------------------------------------------------------------- */

static int read_sums(const struct backup_view *view, struct copy *copy)
{
	struct reterr why = {0};

	if (copy->state != SUMS_UNREAD)
		return 0;
	const int r = backup_dir_read_checksums(view->dir, &copy->uuid, &copy->sums, &why);
	if (r < 0 && r != -ENOENT && !backup_dir_is_damage(r))
		return r;
	if (r < 0)
		log_warning("%s", store_why(&why, r));
	copy->state = SUMS_READ;
	return 0;
}

/* Fills the zeroed SUMS from the file FD. -EBADMSG it does not match LISTED. */
static int compute_sums(int fd, const struct point_segment *listed, uint8_t *scratch,
			struct checksum_file *sums)
{
	CLEANUP(segment_checksum_done) struct segment_checksum whole = {0};

	sums->sums = calloc(listed->length / ENGINE_SUM_SIZE + 1, sizeof(*sums->sums));
	int r = sums->sums ? segment_checksum_init(&whole, listed->length) : -ENOMEM;
	while (r == 0 && sums->length < listed->length) {
		const uint64_t left = listed->length - sums->length;
		const size_t size = (size_t)(left < ENGINE_SUM_SIZE ? left : ENGINE_SUM_SIZE);
		size_t got = 0;

		r = fd_read_at(fd, scratch, size, sums->length, &got);
		if (r < 0 || got < size)
			return r < 0 ? r : -EBADMSG;
		segment_checksum_add(&whole, scratch, size);
		sums->sums[sums->count++] =
			(struct engine_sum){sums->length, size, hash_of(scratch, size)};
		sums->length += size;
	}
	return r == 0 && segment_checksum_differs(&whole, &listed->checksum) ? -EBADMSG : r;
}

/* Returns whether COPY has new checksums. Tries only once. */
static bool replace_sums(const struct backup_view *view, struct copy *copy, int fd,
			 uint8_t *scratch)
{
	const struct point_segment *listed = backup_dir_find(view->dir, &copy->uuid);
	struct checksum_file sums = {0};

	if (copy->state == SUMS_FINAL || !listed || !listed->has_checksum)
		return false;
	copy->state = SUMS_FINAL;
	if (compute_sums(fd, listed, scratch, &sums) < 0) {
		checksum_file_done(&sums);
		return false;
	}
	checksum_file_done(&copy->sums);
	copy->sums = sums;
	return true;
}

/* ---- Reading --------------------------------------------------------------------------------- */

static int read_line(const struct copy *copy, int fd, uint64_t offset, struct line *line)
{
	if (offset >= copy->sums.length)
		return -EBADMSG;
	line->index = (size_t)(offset / ENGINE_SUM_SIZE);
	line->size = (size_t)copy->sums.sums[line->index].length;
	const int r = backup_dir_read_line(fd, &copy->sums, line->index, line->data);
	line->copy = r == 0 ? copy : NULL;
	return r;
}

static int load(const struct backup_view *view, struct copy *copy, uint64_t offset,
		struct line *line)
{
	CLEANUP(fd_close) int fd = backup_dir_open_segment(view->dir, &copy->uuid, false, NULL);

	line->copy = NULL;
	if (!line->data)
		line->data = malloc(ENGINE_SUM_SIZE);
	if (!line->data)
		return -ENOMEM;
	int r = fd < 0 ? fd : read_sums(view, copy);
	if (r < 0)
		return r;
	r = read_line(copy, fd, offset, line);
	if (backup_dir_is_damage(r) && replace_sums(view, copy, fd, line->data))
		r = read_line(copy, fd, offset, line);
	return r;
}

static bool holds(const struct line *line, const struct copy *copy, uint64_t offset)
{
	return line->copy == copy && line->index == offset / ENGINE_SUM_SIZE &&
	       offset % ENGINE_SUM_SIZE < line->size;
}

/* The line with that byte, or else the least recently used one. */
static struct line *line_for(struct backup_view *view, const struct copy *copy, uint64_t offset)
{
	struct line *best = view->lines;

	for (size_t i = 1; i < LINES_MAX && !holds(best, copy, offset); i++)
		if (holds(&view->lines[i], copy, offset) || view->lines[i].used < best->used)
			best = &view->lines[i];
	best->used = ++view->uses;
	return best;
}

/* Stops at the end of a MiB. */
static int read_locked(struct backup_view *view, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret)
{
	struct copy *copy = HASH_ENTRY(hash_table_find(&view->copies, segment, sizeof(*segment)),
				       struct copy, link);
	if (!copy)
		return -ENOENT;
	struct line *line = line_for(view, copy, offset);
	const int r = holds(line, copy, offset) ? 0 : load(view, copy, offset, line);
	if (r < 0)
		return r;
	const size_t skip = (size_t)(offset % ENGINE_SUM_SIZE);
	*ret = line->size - skip < size ? line->size - skip : size;
	/* A .sum may be newer than the point, and record more losses. */
	const struct segment_range range = {.from = offset, .to = offset + *ret};
	if (segment_ranges_find(&copy->sums.lost, &range, NULL))
		return -EBADMSG;
	memcpy(data, line->data + skip, *ret);
	return 0;
}

static int view_read(struct remote_reader *reader, const struct uuid *segment, void *data,
		     size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct backup_view *view = (struct backup_view *)reader;

	mutex_lock(&view->lock);
	const int r = read_locked(view, segment, data, size, offset, ret);
	mutex_unlock(&view->lock);
	if (r == -ENOENT || backup_dir_is_damage(r))
		return reterr_set(err, -EBADMSG, "the backup has no intact copy of these bytes");
	return r < 0 ? reterr_set(err, r, "the backup: %s", strerror(-r)) : 0;
}

static int view_frame_before(struct remote_reader *reader, const struct uuid *segment,
			     uint64_t offset, uint64_t *ret, struct reterr *err)
{
	(void)reader;
	(void)segment;
	(void)offset;
	(void)err;
	*ret = 0;
	return 0;
}

static void view_stop(struct remote_reader *reader)
{
	(void)reader;
}

/* ---- The store ------------------------------------------------------------------------------- */

/*
 * Without a point, the .sum has the length and the lost ranges. In a backup, bytes beyond it stem
 * from an interrupted run, unless it ends on a MiB boundary and so may be truncated.
 */
static int measure(struct backup_view *view, struct copy *copy, uint64_t *length,
		   struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {0};
	const struct checksum_file *sums = &copy->sums;

	int r = read_sums(view, copy);
	if (r < 0)
		return r;
	if (sums->length > *length || (view->dir->made && sums->length % ENGINE_SUM_SIZE != 0))
		*length = sums->length;
	/* Even its length is unknown. One unreadable byte keeps the loss from being silent. */
	if (*length == 0 && view->dir->has_list)
		*length = 1;
	r = checksum_file_list_lost(sums, &copy->uuid, *length, &lost);
	return r < 0 ? r : engine_damage_lose(view->store.engine, &lost, err);
}

int backup_view_add(struct backup_view *view, const struct uuid *segment, uint64_t size,
		    struct reterr *err)
{
	struct engine_inherited inherited = {
		.uuid = *segment, .class = ENGINE_CLASS_RESTORED, .length = size, .node = 1};
	struct copy *copy = calloc(1, sizeof(*copy));

	if (!copy)
		return reterr_set(err, -ENOMEM, "out of memory");
	copy->uuid = *segment;
	hash_table_insert(&view->copies, &copy->link, &copy->uuid, sizeof(copy->uuid));
	int r = backup_dir_find(view->dir, segment) ? 0
						    : measure(view, copy, &inherited.length, err);
	return r < 0 || inherited.length == 0 ? r
					      : engine_inherit(view->store.engine, &inherited, err);
}

struct engine *backup_view_engine(struct backup_view *view)
{
	return view->store.engine;
}

int backup_view_open(const struct backup_dir *dir, struct backup_view **ret, struct reterr *err)
{
	static const struct remote_reader_ops ops = {
		.read = view_read, .frame_before = view_frame_before, .stop = view_stop};
	struct backup_view *view = calloc(1, sizeof(*view));

	if (!view)
		return reterr_set(err, -ENOMEM, "out of memory");
	view->reader.ops = &ops;
	view->dir = dir;
	mutex_init(&view->lock, "admin.backup_view");
	int r = store_disk("mem:", STORE_MEMORY_SIZE_DEFAULT, err, &view->store);
	if (r == 0)
		r = store_open(&view->store, &(struct engine_options){.reader = &view->reader},
			       err);
	if (r == 0)
		r = engine_damage_lose(view->store.engine, &dir->point.lost, err);
	if (r < 0) {
		backup_view_close(view);
		return r;
	}
	*ret = view;
	return 0;
}

void backup_view_close(struct backup_view *view)
{
	if (!view)
		return;
	store_abandon(&view->store);
	for (struct hash_link *link = hash_table_next(&view->copies, NULL), *next; link;
	     link = next) {
		struct copy *copy = HASH_ENTRY(link, struct copy, link);
		next = hash_table_next(&view->copies, link);
		checksum_file_done(&copy->sums);
		free(copy);
	}
	hash_table_done(&view->copies);
	for (size_t i = 0; i < LINES_MAX; i++)
		free(view->lines[i].data);
	mutex_done(&view->lock);
	free(view);
}
