/* Crash-safe appends to a log file and its atomic replacement; log_file.h has the invariants. */
#include "engine/meta/log_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"

int log_file_exists(struct disk *disk, const char *path)
{
	struct disk_file *file;
	int r = disk_open(disk, path, DISK_READ, &file);
	if (r == 0)
		disk_close(file);
	return r == 0 ? 1 : r == -ENOENT ? 0 : r;
}

int log_file_open(struct log_file *log)
{
	return disk_open(log->disk, log->path, log->read_only ? DISK_READ : DISK_WRITE, &log->file);
}

int log_file_check_writable(const struct log_file *log, struct reterr *err)
{
	return log->read_only ? reterr_set(err, -EROFS, "%s is open for reading only", log->path)
			      : 0;
}

int log_file_error(const struct log_file *log, struct reterr *err, int code, const char *verb)
{
	return reterr_set(err, code, "cannot %s %s: %s", verb, log->path, strerror(-code));
}

/* ---- What an earlier process has left ---- */

static int cut_torn(struct log_file *log)
{
	int r = disk_truncate(log->file, log->end);
	if (r == 0)
		r = disk_flush(log->file);
	if (r == 0)
		log->allocated = log->end;
	return r;
}

static int write_again(struct log_file *log, uint64_t from)
{
	size_t size = (size_t)(log->end - from);
	uint8_t *bytes = malloc(size);
	int r = bytes ? disk_read_full(log->file, bytes, size, from) : -ENOMEM;
	if (r == 0)
		r = disk_write_flush(log->file, bytes, size, from);
	free(bytes);
	return r;
}

int log_file_settle(struct log_file *log, bool torn, uint64_t unsure)
{
	invariant(log->state == LOG_FILE_FOUND);
	int r = torn ? cut_torn(log) : 0;
	if (r == 0 && unsure < log->end)
		r = write_again(log, unsure);
	if (r == 0)
		r = disk_sync_dir(log->disk, "");
	log->state = r == 0 ? LOG_FILE_READY : LOG_FILE_BROKEN;
	return r;
}

/* ---- Appending ---- */

bool log_file_has_space(const struct log_file *log, uint64_t size)
{
	return log->end + size <= log->allocated;
}

int log_file_reserve(struct log_file *log, uint64_t size)
{
	if (log_file_has_space(log, size))
		return 0;
	int r = disk_reserve(log->file, log->allocated, log->end + size - log->allocated);
	if (r == 0)
		log->allocated = log->end + size;
	return r;
}

int log_file_append(struct log_file *log, const void *data, size_t size)
{
	invariant(log->state == LOG_FILE_READY);
	int r = log->unflushed ? disk_write(log->file, data, size, log->end)
			       : disk_write_flush(log->file, data, size, log->end);
	if (r < 0) {
		log->state = LOG_FILE_BROKEN;
		return r;
	}
	log->end += size;
	if (log->allocated < log->end)
		log->allocated = log->end;
	return 0;
}

/* ---- A whole new file ---- */

static char *draft_path(const struct log_file *log, char path[static DISK_PATH_MAX])
{
	(void)snprintf(path, DISK_PATH_MAX, "%s.new", log->path);
	return path;
}

int log_file_draft(const struct log_file *log, struct log_file *ret)
{
	char path[DISK_PATH_MAX];

	*ret = (struct log_file){
		.disk = log->disk, .path = log->path, .unflushed = true, .state = LOG_FILE_READY};
	return disk_open(log->disk, draft_path(log, path), DISK_WRITE | DISK_CREATE | DISK_REPLACE,
			 &ret->file);
}

int log_file_replace(struct log_file *log, struct log_file *draft)
{
	char path[DISK_PATH_MAX];

	invariant(draft->state == LOG_FILE_READY);
	int r = disk_flush(draft->file);
	if (r < 0)
		return r;
	/* From here on it is unknown which file a crash brings back. */
	log->state = LOG_FILE_BROKEN;
	r = disk_rename(log->disk, draft_path(log, path), log->path);
	if (r == 0)
		r = disk_sync_dir(log->disk, "");
	if (r < 0)
		return r;
	disk_close(log->file);
	log->file = draft->file;
	log->state = LOG_FILE_READY;
	log->end = draft->end;
	log->allocated = draft->allocated;
	draft->file = nullptr;
	return 0;
}

void log_file_discard(struct log_file *draft)
{
	char path[DISK_PATH_MAX];

	if (!draft->file)
		return;
	disk_close(draft->file);
	(void)disk_unlink(draft->disk, draft_path(draft, path));
}
