/* Reads and writes the catalogue's second copy. */
#include "engine/meta/catalogue_mirror.h"

#include <errno.h>

struct log_file catalogue_mirror_of(struct disk *disk, bool read_only)
{
	return (struct log_file){.disk = disk,
				 .path = CATALOGUE_MIRROR_PATH,
				 .read_only = read_only,
				 .unflushed = true};
}

static int ignore_record(void *, const struct catalogue_record *)
{
	return 0;
}

int catalogue_mirror_open(struct log_file *mirror, const struct uuid *store,
			  struct catalogue_mirror *ret)
{
	struct catalogue_scan scan = {};

	*ret = (struct catalogue_mirror){};
	int r = log_file_open(mirror);
	if (r == 0)
		r = catalogue_scan(mirror->file, nullptr, store, ignore_record, nullptr, nullptr,
				   &scan);
	if (r < 0 || scan.damaged || scan.generation == 0)
		return r == -ENOMEM ? r : 0;
	/* The next record overwrites a final mark. */
	*ret = (struct catalogue_mirror){.file = mirror->file,
					 .generation = scan.generation,
					 .end = scan.end - scan.last_is_mark};
	mirror->end = catalogue_slot_offset(ret->end);
	if (!scan.torn)
		mirror->state = LOG_FILE_READY;
	return 0;
}

void catalogue_mirror_append(struct log_file *mirror, struct slice records)
{
	if (mirror->state == LOG_FILE_READY)
		(void)log_file_append(mirror, records.data, records.size);
}

void catalogue_mirror_flush(struct log_file *mirror)
{
	if (mirror->state == LOG_FILE_READY && disk_flush(mirror->file) < 0)
		mirror->state = LOG_FILE_BROKEN;
}

void catalogue_mirror_replace(struct log_file *mirror, struct slice contents)
{
	CLEANUP(log_file_discard) struct log_file draft = {};

	int r = log_file_draft(mirror, &draft);
	if (r == 0)
		r = log_file_append(&draft, contents.data, contents.size);
	if (r == 0)
		r = log_file_replace(mirror, &draft);
	if (r == 0)
		return;
	mirror->state = LOG_FILE_BROKEN;
	(void)disk_unlink(mirror->disk, mirror->path);
}
