/*
 * Finds the segments whose files were lost along with both copies of the catalogue. A repair would
 * forget them silently, so it looks for their traces: the upload journal, backups, checksum tables,
 * and parts without a commit.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/fsck/fsck.h"

static bool may_lack_records(const struct fsck *f)
{
	return f->catalogue_damaged && !f->catalogue_mirrored;
}

/* A fixed finding with the code -EIDRM: the rebuilt catalogue may lack bytes of SEGMENT. */
static void report_loss(struct fsck *f, const struct uuid *segment, const char *what)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr finding = {};

	(void)reterr_set(&finding, -EIDRM, "segment %s: %s", uuid_format(segment, text), what);
	if (f->options.found)
		f->options.found(f->options.arg, &finding, true);
}

/*
 * The next open then deletes its tables, which a new segment with that UUID would trust. A directory
 * of corrupt parts may still hold data, so it stays.
 */
static int forget(struct fsck *f, const struct uuid *segment, const char *what)
{
	const int has_dir = part_list_has_dir(f->disk, segment);
	if (has_dir < 0)
		return has_dir;
	report_loss(f, segment, what);
	return has_dir ? 0 : fsck_record_removal(f, segment);
}

/* ---- Uploaded segments ----------------------------------------------------------------------- */

/*
 * Without a record or files, an uploaded segment may have been removed, or else lost with the catalogue.
 * The tree removes its own all the time, so one that IS_OF_TREE counts as lost only if its tables are left.
 */
static int forget_if_lost(struct fsck *f, const struct uuid *uuid, bool is_of_tree,
			  struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (fsck_has_record(f, uuid))
		return 0;
	int r = part_list_has_bytes(f->disk, &f->geometry, uuid);
	if (r == 0 && is_of_tree)
		return 0;
	if (r > 0)
		r = part_list_has_dir(f->disk, uuid);
	if (r != 0) /* the repair adopts it */
		return r < 0 ? r : 0;
	if (!f->options.allow_data_loss)
		return reterr_set(
			err, -EBADMSG,
			"its catalogue is lost, and only its bucket has segment %s: make a new clone. "
			"If you had removed that segment, add --allow-data-loss",
			uuid_format(uuid, text));
	return forget(f, uuid, "only the bucket has it, and the next upload removes it there");
}

int fsck_forget_uploaded(struct fsck *f, struct reterr *err)
{
	const struct uuid *uuid;
	size_t cursor = 0;
	bool is_of_tree;
	int r = 0;

	if (!f->options.repair || !f->options.next_uploaded || !may_lack_records(f))
		return 0;
	while (r == 0 && (uuid = f->options.next_uploaded(f->options.arg, &cursor, &is_of_tree)))
		r = forget_if_lost(f, uuid, is_of_tree, err);
	fsck_sort_records(f);
	return r;
}

/* ---- Orphaned files -------------------------------------------------------------------------- */

/* Returns 1 if the segment's tables reach beyond LENGTH, or if the last one cannot tell. */
static int tables_may_exceed(struct fsck *f, const struct uuid *uuid, uint64_t length)
{
	CLEANUP(part_list_done) struct part_list list = {};
	struct sealed_header header;
	void *table;

	int r = part_list_load(f->disk, uuid, &list);
	if (r < 0 || list.count == 0)
		return r;
	r = sealed_load_table(f->disk, uuid, list.items[list.count - 1].start, nullptr, &header,
			      &table);
	if (r < 0)
		return r == -ENOMEM ? r : 1;
	free(table);
	return header.start + header.length > length;
}

/* Tables without a segment's directory are left by its loss, or by an interrupted removal. */
static int forget_if_orphaned(void *arg, const struct uuid *uuid)
{
	struct fsck *f = arg;
	const struct fsck_segment *segment = fsck_find_segment(f, uuid);

	if (segment ? !(segment->record.flags & CATALOGUE_INHERITED) : fsck_has_record(f, uuid))
		return 0;
	int r = part_list_has_dir(f->disk, uuid);
	if (r != 0)
		return r < 0 ? r : 0;
	r = tables_may_exceed(f, uuid, segment ? segment->record.length : 0);
	if (r <= 0)
		return r;
	if (!segment)
		return forget(f, uuid, "only checksums are left of it on this disk");
	report_loss(f, uuid, "only checksums are left of what the bucket lacks");
	return 0;
}

/* Returns 1 if the data area of one of the segment's parts is not blank. */
static int has_written_part(struct fsck *f, const struct uuid *uuid)
{
	CLEANUP(part_list_done) struct part_list list = {};
	uint64_t end = 0;

	int r = part_list_load(f->disk, uuid, &list);
	for (size_t i = 0; r == 0 && end == 0 && i < list.count; i++) {
		struct disk_file *file = nullptr;

		r = part_file_open(f->disk, PART_DATA, uuid, list.items[i].start, DISK_READ, &file);
		if (r == 0)
			r = part_file_nonzero_end(file, f->geometry.data_size, &end);
		disk_close(file);
	}
	return r < 0 ? r : end > 0;
}

/* A directory that was not adopted has no commit: its first append was torn, or it has lost them. */
static int report_if_not_adopted(void *arg, const struct uuid *uuid)
{
	struct fsck *f = arg;

	if (fsck_has_record(f, uuid))
		return 0;
	const int r = has_written_part(f, uuid);
	if (r > 0)
		report_loss(f, uuid,
			    "its files have data but no valid commit, and stay in segments/");
	else if (r == 0 && fsck_known_length(f, uuid) > 0)
		report_loss(f, uuid, "its directory has no data, although a copy has");
	return r < 0 ? r : 0;
}

int fsck_forget_orphans(struct fsck *f)
{
	if (!may_lack_records(f))
		return 0;
	int r = part_list_segments(f->disk, report_if_not_adopted, f);
	if (r == 0)
		r = part_list_sealed(f->disk, forget_if_orphaned, f);
	fsck_sort_records(f);
	return r;
}
