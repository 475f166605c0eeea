/* Presents a backup directory to fsck as a remote_reader. */
#include "admin/check/backup.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "engine/engine.h"

struct backup_reader {
	struct remote_reader reader;
	struct fsck_backup *backup;
};

struct fsck_backup {
	struct backup_reader verified, raw;
	struct backup_dir dir;
	struct reterr error; /* see fsck_backup_error() */

	/* The segment read last: its checksums (if any), its file, and one verified MiB. */
	struct uuid segment;
	struct checksum_file sums;
	int file;
	size_t line; /* index in SUMS of the data in CHUNK; SIZE_MAX if none */
	uint8_t *chunk;
};

/* ---- One segment ---------------------------------------------------------------------------- */

static void close_segment(struct fsck_backup *backup)
{
	fd_close(&backup->file);
	checksum_file_done(&backup->sums);
	backup->sums = (struct checksum_file){0};
	backup->segment = (struct uuid){{0}};
	backup->line = SIZE_MAX;
}

/* Makes SEGMENT current; -ENOENT if absent. Missing or corrupt checksums still allow raw reads. */
static int select_segment(struct fsck_backup *backup, const struct uuid *segment,
			  struct reterr *err)
{
	struct reterr why = {0};

	if (uuid_equal(segment, &backup->segment))
		return 0;
	close_segment(backup);
	backup->file = backup_dir_open_segment(&backup->dir, segment, false, err);
	if (backup->file < 0)
		return backup->file;
	int r = backup_dir_read_checksums(&backup->dir, segment, &backup->sums, &why);
	if (r < 0 && r != -ENOENT && r != -EBADMSG)
		return reterr_set(err, r, "%s", why.text);
	if (r < 0)
		backup->sums = (struct checksum_file){0};
	backup->segment = *segment;
	return 0;
}

uint64_t fsck_backup_length(struct fsck_backup *backup, const struct uuid *segment)
{
	struct reterr why = {0};

	int r = select_segment(backup, segment, &why);
	if (r < 0 && r != -ENOENT)
		(void)reterr_set(&backup->error, r, "the backup cannot be read: %.400s", why.text);
	return r == 0 ? backup->sums.length : 0;
}

int fsck_backup_error(const struct fsck_backup *backup, struct reterr *err)
{
	return backup->error.code ? reterr_set(err, backup->error.code, "%s", backup->error.text)
				  : 0;
}

/* ---- Readers -------------------------------------------------------------------------------- */

static struct fsck_backup *backup_of(struct remote_reader *reader)
{
	return ((struct backup_reader *)reader)->backup;
}

/* Shortens a read of the current segment so that it ends before the next lost byte. */
static int stop_at_lost(const struct fsck_backup *backup, uint64_t offset, size_t *size,
			struct reterr *err)
{
	struct segment_range range = {.from = offset, .to = offset + *size}, lost;

	if (segment_ranges_find(&backup->sums.lost, &range, &lost))
		range.to = lost.from;
	range.segment = backup->segment;
	if (segment_ranges_find(&backup->dir.point.lost, &range, &lost))
		range.to = lost.from;
	if (*size > 0 && range.to == offset)
		return reterr_set(err, -EBADMSG, "these bytes were lost before the backup");
	*size = (size_t)(range.to - offset);
	return 0;
}

static int read_raw(struct remote_reader *reader, const struct uuid *segment, void *data,
		    size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct fsck_backup *backup = backup_of(reader);

	int r = select_segment(backup, segment, err);
	if (r == 0)
		r = stop_at_lost(backup, offset, &size, err);
	if (r == 0)
		r = fd_read_at(backup->file, data, size, offset, ret);
	return r < 0 ? reterr_set(err, r, "the backup: %s", strerror(-r)) : 0;
}

/* Reads into CHUNK and verifies the MiB that checksum LINE covers. */
static int load_line(struct fsck_backup *backup, size_t line, struct reterr *err)
{
	if (line == backup->line)
		return 0;
	const int r = backup_dir_read_line(backup->file, &backup->sums, line, backup->chunk);
	backup->line = r == 0 ? line : SIZE_MAX;
	if (r == -EBADMSG || r == -ENODATA)
		return reterr_set(err, -EBADMSG, "the backup: bytes do not match their checksum");
	return r < 0 ? reterr_set(err, r, "the backup: %s", strerror(-r)) : 0;
}

static int read_verified(struct remote_reader *reader, const struct uuid *segment, void *data,
			 size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct fsck_backup *backup = backup_of(reader);

	int r = select_segment(backup, segment, err);
	if (r == 0)
		r = stop_at_lost(backup, offset, &size, err);
	if (r < 0)
		return r;
	if (offset >= backup->sums.length)
		return reterr_set(err, -ENOENT, "the backup has no checksum for these bytes");
	const size_t line = (size_t)(offset / ENGINE_SUM_SIZE);
	r = load_line(backup, line, err);
	if (r < 0)
		return r;
	const struct engine_sum *sum = &backup->sums.sums[line];
	size_t from = (size_t)(offset - sum->offset), left = (size_t)sum->length - from;
	*ret = left < size ? left : size;
	memcpy(data, backup->chunk + from, *ret);
	return 0;
}

static const struct remote_reader_ops raw_ops = {.read = read_raw};
static const struct remote_reader_ops verified_ops = {.read = read_verified};

struct remote_reader *fsck_backup_verified(struct fsck_backup *backup)
{
	return &backup->verified.reader;
}

struct remote_reader *fsck_backup_raw(struct fsck_backup *backup)
{
	return &backup->raw.reader;
}

/* ---- Opening and closing --------------------------------------------------------------------- */

int fsck_backup_open(const char *path, struct fsck_backup **ret, struct reterr *err)
{
	struct fsck_backup *backup = calloc(1, sizeof(*backup));
	uint8_t *chunk = malloc(ENGINE_SUM_SIZE);

	int r = backup && chunk ? backup_dir_open(path, &backup->dir, err)
				: reterr_set(err, -ENOMEM, "out of memory");
	if (r < 0 || !backup) {
		free(chunk);
		free(backup);
		return r;
	}
	/* The point only repeats the lost ranges of the .sum files. */
	(void)!backup_dir_choose_point(&backup->dir, 0, NULL);
	backup->verified = (struct backup_reader){{&verified_ops}, backup};
	backup->raw = (struct backup_reader){{&raw_ops}, backup};
	backup->chunk = chunk;
	backup->file = -1;
	backup->line = SIZE_MAX;
	*ret = backup;
	return 0;
}

void fsck_backup_close(struct fsck_backup *backup)
{
	if (!backup)
		return;
	close_segment(backup);
	backup_dir_close(&backup->dir);
	free(backup->chunk);
	free(backup);
}
