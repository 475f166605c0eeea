/*
 * Checks and rebuilds the catalogue, the list of a store's segments.
 *
 * Corruption removes records and never adds any. So a segment may have a stale record or none, and
 * a removed segment may appear beside the one that reused its UUID or number. The files decide.
 * An inherited segment need not have files, so its record is restored from the remote's list.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "engine/fsck/fsck.h"
#include "engine/part/list.h"

/* ---- The check ------------------------------------------------------------------------------ */

static int add_segment(struct fsck *f, struct fsck_segment **ret)
{
	int r = array_reserve(&f->segments, &f->segment_capacity, f->segment_count + 1,
			      sizeof(*f->segments));
	if (r < 0)
		return r;
	*ret = &f->segments[f->segment_count++];
	**ret = (struct fsck_segment){};
	return 0;
}

static int add_removed(struct fsck *f, const struct catalogue_record *record)
{
	int r = array_reserve(&f->removed, &f->removed_capacity, f->removed_count + 1,
			      sizeof(*record));
	if (r == 0)
		f->removed[f->removed_count++] = *record;
	return r;
}

static_assert(offsetof(struct fsck_segment, record.uuid) == 0 &&
		      offsetof(struct catalogue_record, uuid) == 0,
	      "what is sorted by UUID begins with it");

void fsck_sort_records(struct fsck *f)
{
	if (f->segment_count)
		qsort(f->segments, f->segment_count, sizeof(*f->segments), compare_uuids);
	if (f->removed_count)
		qsort(f->removed, f->removed_count, sizeof(*f->removed), compare_uuids);
	f->segment_sorted = f->segment_count;
	f->removed_sorted = f->removed_count;
}

struct fsck_segment *fsck_find_segment(struct fsck *f, const struct uuid *uuid)
{
	return f->segment_sorted ? bsearch(uuid, f->segments, f->segment_sorted,
					   sizeof(*f->segments), compare_uuids)
				 : nullptr;
}

static const struct catalogue_record *find_removed(const struct fsck *f, const struct uuid *uuid)
{
	return f->removed_sorted ? bsearch(uuid, f->removed, f->removed_sorted, sizeof(*f->removed),
					   compare_uuids)
				 : nullptr;
}

bool fsck_has_record(struct fsck *f, const struct uuid *uuid)
{
	return fsck_find_segment(f, uuid) || find_removed(f, uuid);
}

int fsck_record_removal(struct fsck *f, const struct uuid *uuid)
{
	return add_removed(f, &(struct catalogue_record){.uuid = *uuid,
							 .number = ++f->number_last,
							 .node = f->superblock.node,
							 .epoch = 1,
							 .class = ENGINE_CLASS_FOREIGN,
							 .state = CATALOGUE_REMOVED});
}

/* Lost records at the end look like a torn tail, but the files of their segments remain. */
static int check_known(void *arg, const struct uuid *uuid)
{
	struct fsck *f = arg;
	char text[UUID_TEXT_LENGTH + 1];

	if (fsck_has_record(f, uuid))
		return 0;
	int r = part_list_has_bytes(f->disk, &f->geometry, uuid);
	if (r <= 0)
		return r;
	f->catalogue_damaged = true;
	fsck_damage(f, "catalogue: there is no record of segment %s, which has files",
		    uuid_format(uuid, text));
	return 0;
}

static int collect_record(void *arg, const struct catalogue_record *record)
{
	struct fsck *f = arg;
	struct fsck_segment *segment;

	if (record->number > f->number_last)
		f->number_last = record->number;
	if (record->state != CATALOGUE_OPEN && record->state != CATALOGUE_SEALED)
		return add_removed(f, record);
	int r = add_segment(f, &segment);
	if (r < 0)
		return r;
	segment->record = *record;
	if (record->state == CATALOGUE_SEALED && !(record->flags & CATALOGUE_INHERITED))
		f->total += record->length;
	return 0;
}

static int by_uuid_and_age(const void *a, const void *b)
{
	const struct catalogue_record *x = &((const struct fsck_segment *)a)->record;
	const struct catalogue_record *y = &((const struct fsck_segment *)b)->record;
	int order = memcmp(x->uuid.bytes, y->uuid.bytes, sizeof(x->uuid.bytes));

	if (order == 0)
		order = (x->created_ns > y->created_ns) - (x->created_ns < y->created_ns);
	return order ? order : (x->number > y->number) - (x->number < y->number);
}

/*
 * Keeps only the newest record for each UUID. The removal of the others may be among the lost
 * records. Older stores also kept a record when the first part could not be created.
 */
static void drop_superseded(struct fsck *f)
{
	size_t kept = 0;

	if (f->segment_count < 2)
		return;
	qsort(f->segments, f->segment_count, sizeof(*f->segments), by_uuid_and_age);
	for (size_t i = 0; i < f->segment_count; i++) {
		bool last =
			i + 1 == f->segment_count ||
			!uuid_equal(&f->segments[i].record.uuid, &f->segments[i + 1].record.uuid);
		if (last)
			f->segments[kept++] = f->segments[i];
	}
	f->segment_count = kept;
}

static void set_class(struct catalogue_record *record, enum engine_class class)
{
	record->class = (uint8_t) class;
	if (class != ENGINE_CLASS_RESTORED)
		return;
	record->flags |= CATALOGUE_FILELESS;
	record->epoch++; /* recovery would delete it as an interrupted import */
}

/* Earlier repairs adopted the tree's segments as those of a client, without a time of creation. */
static int true_class(struct fsck *f, const struct catalogue_record *record)
{
	const bool suspect = record->class == ENGINE_CLASS_FOREIGN && record->created_ns == 0 &&
			     !(record->flags & CATALOGUE_INHERITED) &&
			     uuid_is_ordered(&record->uuid);

	return suspect ? part_list_class(f->disk, &record->uuid) : record->class;
}

/* Returns 1 if the newest log segment has a wrong class, which hides the files. */
static int newest_log_is_hidden(struct fsck *f)
{
	for (size_t i = f->segment_count; i-- > 0;) {
		const int class = true_class(f, &f->segments[i].record);
		if (class < 0)
			return class;
		if (class == ENGINE_CLASS_TREE_LOG)
			return f->segments[i].record.class != class;
	}
	return 0;
}

/* Once a later log exists, the classes stay: it may be of a new tree, which would collect the old. */
static int check_classes(struct fsck *f)
{
	const int hidden = newest_log_is_hidden(f);
	if (hidden <= 0)
		return hidden;
	for (size_t i = 0; i < f->segment_count; i++) {
		struct catalogue_record *record = &f->segments[i].record;
		const int class = true_class(f, record);
		if (class < 0)
			return class;
		if (class != record->class)
			set_class(record, (enum engine_class) class);
	}
	f->catalogue_damaged = true;
	fsck_damage(f, "catalogue: an earlier repair recorded the file tree as client segments");
	return 0;
}

int fsck_check_catalogue(struct fsck *f)
{
	struct catalogue *catalogue = nullptr;
	struct reterr finding = {};

	int r = catalogue_open(f->disk, &f->superblock.store, true, collect_record, f, &finding,
			       &catalogue);
	f->catalogue_torn = catalogue && catalogue_was_torn(catalogue);
	f->catalogue_mirrored = catalogue && catalogue_was_restored(catalogue);
	catalogue_close(catalogue);
	if (r == 0 && f->catalogue_mirrored)
		r = reterr_set(&finding, -EBADMSG,
			       "catalogue: it is corrupt or missing; its mirror is used");
	if (r == -EBADMSG || r == -ENOENT) {
		f->catalogue_damaged = f->catalogue_unsound = true;
		drop_superseded(f);
		fsck_sort_records(f);
		fsck_found(f, &finding);
		return 0;
	}
	fsck_sort_records(f);
	if (r == 0)
		r = check_classes(f);
	return r < 0 ? r : part_list_segments(f->disk, check_known, f);
}

/* ---- Stale records --------------------------------------------------------------------------- */

void fsck_reopen(struct catalogue_record *record)
{
	record->state = CATALOGUE_OPEN;
	record->part_start = record->length;
	record->epoch++; /* distinguishes a restored segment from an interrupted import */
}

/*
 * If the catalogue has lost records, a segment's last record may be stale: the segment has grown by
 * a new part since, or its import has finished.
 */
void fsck_reopen_if_stale(struct fsck *f, struct fsck_segment *segment,
			  const struct part_list *list)
{
	struct catalogue_record *record = &segment->record;
	bool grown = (f->catalogue_damaged || f->catalogue_torn) &&
		     record->state == CATALOGUE_SEALED &&
		     (!list || part_list_goes_on(list, record->length));

	segment->half_import = f->catalogue_damaged && record->class == ENGINE_CLASS_RESTORED &&
			       record->state == CATALOGUE_OPEN && record->epoch <= 1;
	if (grown || segment->half_import)
		fsck_reopen(record);
}

/* ---- Lost records of inherited segments ------------------------------------------------------ */

/* Stops the walk with -EEXIST at the first evicted part. */
static int find_evicted(void *arg, const struct uuid *uuid)
{
	CLEANUP(part_list_done) struct part_list list = {};

	const int r = part_list_load(arg, uuid, &list);
	for (size_t i = 0; r == 0 && i < list.count; i++)
		if (list.items[i].has_marker && !list.items[i].data)
			return -EEXIST;
	return 0;
}

/*
 * Whether the store began as a clone. An old clone without the superblock flag and without its
 * records is recognised by having remote data but no evicted part.
 */
static bool inherits(const struct fsck *f)
{
	for (size_t i = 0; i < f->segment_count; i++)
		if (f->segments[i].record.flags & CATALOGUE_INHERITED)
			return true;
	return f->superblock.flags & (SUPERBLOCK_INHERITS | SUPERBLOCK_CLONE) ||
	       (f->superblock.flags & SUPERBLOCK_REMOTE &&
		part_list_segments(f->disk, find_evicted, f->disk) != -EEXIST);
}

static bool may_lack_inherited(const struct fsck *f)
{
	return f->catalogue_damaged && !f->catalogue_mirrored && inherits(f);
}

/*
 * Returns 1 if this disk may have bytes of the segment that the remote lacks: an open part, a longer
 * segment, or a new one with the same UUID. The repair then adopts its files.
 */
static int is_ahead_of_remote(struct fsck *f, const struct engine_inherited *remote)
{
	CLEANUP(part_list_done) struct part_list list = {};
	uint64_t size = 0;

	int r = part_list_has_bytes(f->disk, &f->geometry, &remote->uuid);
	if (r > 0)
		r = part_list_load(f->disk, &remote->uuid, &list);
	if (r < 0 || list.count == 0)
		return r;
	const struct part_found *last = &list.items[list.count - 1];
	r = last->data ? part_file_size(f->disk, &remote->uuid, last->start, &size) : 0;
	if (r < 0)
		return r;
	const struct fsck_segment local = {.record.uuid = remote->uuid,
					   .length = last->start + size};
	if (size > f->geometry.data_size || local.length > remote->length)
		return 1;
	return engine_class_is_tree(remote->class) ? 0 : fsck_copy_differs(f, &local);
}

static int restore_record(struct fsck *f, const struct engine_inherited *remote)
{
	struct fsck_segment *segment = fsck_find_segment(f, &remote->uuid);

	/* In a clone that follows its remote, the segment may have grown since that record. */
	if (segment && segment->record.flags & CATALOGUE_INHERITED &&
	    segment->record.length < remote->length)
		segment->record.length = segment->record.frames_next = remote->length;
	if (segment || find_removed(f, &remote->uuid))
		return 0;
	int r = part_list_has_dir(f->disk, &remote->uuid); /* or else nothing is adopted */
	if (r > 0)
		r = is_ahead_of_remote(f, remote);
	if (r == 0)
		r = add_segment(f, &segment);
	if (r != 0)
		return r < 0 ? r : 0;
	const uint64_t unknown_ns = f->superblock.created_ns;
	segment->record = (struct catalogue_record){
		.uuid = remote->uuid,
		.number = ++f->number_last,
		.node = remote->node,
		.epoch = remote->epoch,
		.class = (uint8_t)remote->class,
		.state = CATALOGUE_SEALED,
		.flags = CATALOGUE_INHERITED | (remote->fileless ? CATALOGUE_FILELESS : 0),
		.length = remote->length,
		.frames_next = remote->length,
		.created_ns = remote->created_ns ? remote->created_ns : unknown_ns,
		.modified_ns = remote->modified_ns ? remote->modified_ns : unknown_ns,
	};
	return 0;
}

int fsck_restore_inherited(struct fsck *f, struct reterr *err)
{
	struct engine_inherited *remote = nullptr;
	size_t count = 0;

	if (!f->options.repair || !f->options.list_remote || !may_lack_inherited(f))
		return 0;
	int r = f->options.list_remote(f->options.arg, &remote, &count, err);
	for (size_t i = 0; r == 0 && i < count; i++)
		r = restore_record(f, &remote[i]);
	free(remote);
	fsck_sort_records(f);
	return r;
}

/* ---- Files without a record ------------------------------------------------------------------ */

/*
 * Whether the UUID of the REMOVED segment may have been reused, and that record lost. If a point pinned
 * the segment at a crash, its own files are still intact. Otherwise they lack a part.
 */
static int uuid_was_reused(struct fsck *f, const struct catalogue_record *removed)
{
	const struct uuid *uuid = &removed->uuid;
	const struct engine_inherited remote = {.uuid = *uuid,
						.class = (enum engine_class)removed->class,
						.length = removed->length};
	struct part_list list;

	if (engine_class_is_tree(remote.class))
		return 0;
	int r = part_list_load(f->disk, uuid, &list);
	if (r < 0)
		return r;
	bool whole = list.count && list.items[0].start == 0;
	for (size_t i = 0; i < list.count; i++)
		whole &= list.items[i].data || part_is_remote(&list.items[i]);
	part_list_done(&list);
	if (!whole)
		return 0;
	return removed->flags & CATALOGUE_INHERITED
		       ? is_ahead_of_remote(f, &remote)
		       : part_list_has_bytes(f->disk, &f->geometry, uuid);
}

/* Adds a record for a segment directory that has none. Called once per directory. */
static int adopt_unknown(void *arg, const struct uuid *uuid)
{
	struct fsck *f = arg;
	struct fsck_segment *segment;

	if (fsck_find_segment(f, uuid))
		return 0;
	const struct catalogue_record *removed = find_removed(f, uuid);
	int r = removed ? uuid_was_reused(f, removed)
			: part_list_has_bytes(f->disk, &f->geometry, uuid);
	if (r <= 0)
		return r;
	int class = part_list_class(f->disk, uuid);
	r = class < 0 ? class : add_segment(f, &segment);
	if (r < 0)
		return r;
	segment->record = (struct catalogue_record){.uuid = *uuid,
						    .number = ++f->number_last,
						    .node = f->superblock.node,
						    .epoch = 1,
						    .state = CATALOGUE_OPEN};
	set_class(&segment->record, (enum engine_class) class);
	segment->adopted = true;
	return 0;
}

int fsck_adopt_segments(struct fsck *f)
{
	if (!f->options.repair || !f->catalogue_damaged)
		return 0;
	const int r = part_list_segments(f->disk, adopt_unknown, f);
	fsck_sort_records(f);
	return r;
}

/* ---- The repair ----------------------------------------------------------------------------- */

static int ignore_record(void *, const struct catalogue_record *)
{
	return 0;
}

int fsck_confirm_catalogue(struct fsck *f)
{
	struct catalogue *catalogue = nullptr;

	if (!f->catalogue_unsound)
		return 0;
	int r = catalogue_open(f->disk, &f->superblock.store, true, ignore_record, nullptr, nullptr,
			       &catalogue);
	if (r == 0 && !catalogue_was_restored(catalogue))
		r = -EAGAIN;
	catalogue_close(catalogue);
	return r == -EBADMSG || r == -ENOENT ? 0 : r;
}

static const char *describe_class(enum engine_class class)
{
	if (engine_class_is_tree(class))
		return "a segment of the file tree";
	if (class == ENGINE_CLASS_RESTORED)
		return "an imported segment";
	return class == ENGINE_CLASS_META ? "a segment of auxiliary files" : "a client segment";
}

static void report_new_record(struct fsck *f, const struct fsck_segment *segment)
{
	const struct catalogue_record *record = &segment->record;
	char text[UUID_TEXT_LENGTH + 1];

	uuid_format(&record->uuid, text);
	if (segment->adopted)
		fsck_fixed(f, "segment %s: found %s, adopted as %s", text,
			   find_removed(f, &record->uuid)
				   ? "intact, although it is recorded as removed"
				   : "without a record",
			   describe_class((enum engine_class)record->class));
	if (segment->half_import)
		fsck_fixed(
			f,
			"segment %s: keeping %" PRIu64
			" bytes; its import may have been interrupted: compare it with its source",
			text, segment->length);
}

/* Without the remote's list, no later check can detect that an inherited segment is missing. */
static void report_inherited(struct fsck *f)
{
	if (f->options.list_remote || !may_lack_inherited(f))
		return;
	f->result.unmended++;
	fsck_damage(f, "catalogue: segments that this clone has inherited may be missing now, and "
		       "only the bucket lists them: clone it again");
}

static int by_number(const void *a, const void *b)
{
	const struct catalogue_record *x = a, *y = b;
	return (x->number > y->number) - (x->number < y->number);
}

static int rebuild_catalogue(struct fsck *f, struct reterr *err)
{
	struct catalogue_record *records =
		calloc(f->segment_count + f->removed_count + 1, sizeof(*records));
	size_t count = 0;

	if (!records)
		return -ENOMEM;
	for (size_t i = 0; i < f->segment_count; i++)
		records[count++] = f->segments[i].record;
	/* The next open deletes the files of removed segments, unless the UUID was reused. */
	for (size_t i = 0; i < f->removed_count; i++)
		if (!fsck_find_segment(f, &f->removed[i].uuid))
			records[count++] = f->removed[i];
	qsort(records, count, sizeof(*records), by_number);
	int r = catalogue_rebuild(f->disk, &f->superblock.store, records, count, err);
	free(records);
	return r;
}

int fsck_repair_catalogue(struct fsck *f, struct reterr *err)
{
	if (!f->catalogue_damaged && !f->catalogue_changed)
		return 0;
	const int r = rebuild_catalogue(f, err);
	if (r < 0 || !f->catalogue_damaged)
		return r;
	for (size_t i = 0; i < f->segment_count; i++)
		report_new_record(f, &f->segments[i]);
	fsck_fixed(f, "catalogue: rebuilt with %zu segments", f->segment_count);
	report_inherited(f);
	f->catalogue_damaged = false;
	return 0;
}
