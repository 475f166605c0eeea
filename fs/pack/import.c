/*
 * A copy can hold several point files: cp keeps the old ones, and so does an interrupted rsync. The
 * newest complete one gives the root and the records, whatever the order of their arrival.
 */
#include "fs/pack/import.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/lock.h"
#include "base/text/decimal.h"
#include "codec/atom_pointers.h"
#include "codec/pack_file.h"
#include "codec/point_file.h"
#include "engine/compact.h"
#include "fs/pack/record.h"
#include "fs/pack/unpack.h"
#include "tree/hidden.h"

constexpr int POINTS_MAX = 16;

static const struct incoming_dir points_dir = {.area = INCOMING_POINTS};

/* The newest incoming points, newest first, down to the last that is newer than the imported one. */
struct points {
	struct pending {
		uint64_t time_ns;
		enum {
			POINT_UNREAD,
			POINT_CORRUPT,
			POINT_LACKS_BYTES,
			POINT_LACKS_RECORDS,
			POINT_HAS_LINKS, /* of an earlier format */
			POINT_LACKS_ROOT
		} state;
		struct point_segment awaited; /* POINT_LACKS_BYTES: one that is too short */
		bool is_loaded;
		struct record_list records; /* if loaded */
		size_t arrived;             /* POINT_LACKS_RECORDS: the first one that is missing */
	} items[POINTS_MAX + 1];
	size_t count;
	const struct record_list *lists[POINTS_MAX]; /* for records_of() */
	bool has_imported;                           /* one of the incoming points */
};

struct import {
	void (*report)(void *arg, const struct reterr *event);
	void *arg;

	struct mutex lock;           /* serializes imports, and so is held across I/O */
	struct points points;        /* lock */
	struct record_list imported; /* lock: of the last point that this role has completed */
	bool published;              /* lock: by the current call */

	struct mutex problem_lock; /* a leaf */
	struct reterr problem;
};

static void set_problem(struct import *import, const struct reterr *problem)
{
	mutex_lock(&import->problem_lock);
	import->problem = *problem;
	mutex_unlock(&import->problem_lock);
}

void import_problem(struct import *import, struct reterr *ret)
{
	mutex_lock(&import->problem_lock);
	*ret = import->problem;
	mutex_unlock(&import->problem_lock);
}

/* ---- Point files ---------------------------------------------------------------------------- */

static int note_point(void *arg, const char *name)
{
	struct points *points = arg;
	size_t at = points->count;
	uint64_t time_ns;

	if (!point_file_parse_name(name, &time_ns) || time_ns == IMPORT_CLEARING)
		return 0;
	for (; at > 0 && points->items[at - 1].time_ns < time_ns; at--)
		points->items[at] = points->items[at - 1];
	points->items[at] = (struct pending){.time_ns = time_ns};
	points->count += points->count < POINTS_MAX;
	return 0;
}

static void keep_points(struct points *points, size_t count)
{
	while (points->count > count)
		record_list_done(&points->items[--points->count].records);
}

/* Replaces the points in RET. */
static int list_points(struct tree *tree, struct points *ret)
{
	struct import_record record;
	struct points points = {};

	int r = import_record_load(tree, &record);
	if (r == 0)
		r = incoming_list(tree, &points_dir, note_point, &points);
	if (r < 0)
		return r;
	for (size_t i = 0; i < points.count; i++) {
		points.has_imported = points.items[i].time_ns == record.point_ns;
		if (points.has_imported)
			points.count = i;
	}
	keep_points(ret, 0);
	*ret = points;
	return 0;
}

/* -EINVAL it is incomplete or corrupt. */
static int read_point(struct tree *tree, uint64_t time_ns, struct point_file *ret)
{
	const struct copy_files files = incoming_files(tree);

	return unpack_point(&files, time_ns, ret);
}

static bool has_arrived(struct engine *e, const struct point_segment *segment)
{
	return assemble_length(e, &segment->uuid) >= segment->length;
}

/*
 * A segment of FILE that is too short, or nullptr. Choosing by hash makes it independent of the order
 * of the walk, so that the file is read only log(N) times.
 */
static const struct point_segment *find_missing(struct engine *e, const struct point_file *file)
{
	const struct point_segment *found = nullptr;
	uint64_t highest = 0;

	for (size_t i = 0; i < file->count; i++) {
		const uint64_t hash = hash64_of(&file->segments[i].uuid, sizeof(struct uuid));
		if (hash >= highest && !has_arrived(e, &file->segments[i])) {
			found = &file->segments[i];
			highest = hash;
		}
	}
	return found;
}

/* Reads the records of the points that are new. One that is unreadable has none, and examine() says why. */
static int load_records(struct tree *tree, struct points *points)
{
	for (size_t i = 0; i < points->count; i++) {
		CLEANUP(point_file_done) struct point_file file = {};
		struct pending *point = &points->items[i];
		const int r = point->is_loaded ? -EINVAL : read_point(tree, point->time_ns, &file);
		if (r < 0 && r != -EINVAL && r != -ENOTSUP)
			return r;
		point->is_loaded = true;
		if (r == 0) {
			point->records = file.records;
			file.records = (struct record_list){};
		}
	}
	return 0;
}

/* Valid until the points change. */
static struct unpack_records records_of(struct points *points)
{
	for (size_t i = 0; i < points->count; i++)
		points->lists[i] = &points->items[i].records;
	return (struct unpack_records){points->lists, points->count};
}

/*
 * Returns 1 if a file of records/ is still to come, 0 or -errno. Its atom may be here already, but a
 * tool would fail to create the file if the record existed.
 */
static int lacks_records(const struct import_target *target, struct pending *point,
			 struct reterr *why)
{
	for (; point->arrived < point->records.count; point->arrived++) {
		const struct listed_record *record = &point->records.items[point->arrived];
		const char *path = record_list_path(&point->records, record);
		const int r = record->file_s ? arrivals_has(target, path) : 1;
		if (r == 0)
			(void)reterr_set(why, -ENODATA, ".protofs/data/records/%.300s is missing",
					 path);
		if (r <= 0)
			return r < 0 ? r : 1;
	}
	return 0;
}

/* ---- Completing a point --------------------------------------------------------------------- */

static int explain_root(const struct engine_pointer *root, const char *reason, struct reterr *ret)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	return reterr_set(ret, -EEXIST,
			  "the root of the restored copy, %s/%" PRIu64
			  ", was not published, since %s",
			  uuid_format(&root->segment, uuid), root->offset, reason);
}

static int refuse_root(const struct engine_pointer *root, struct reterr *err)
{
	return explain_root(
		root,
		"this filesystem has its own. If you want the copy's, publish it with "
		"`protofs root set`. Then write discard-copy to .protofs/.ctl/allow-data-loss",
		err);
}

int import_refuse_links(int code, struct reterr *err)
{
	return reterr_set(
		err, code,
		"protofs 0.8.0 or earlier has made this copy, and only `protofs restore` reads its records");
}

static int skip_lost_root(const struct import *import, const struct engine_pointer *root)
{
	struct reterr event;

	(void)explain_root(root, "its atom is lost. `protofs root set` publishes a root", &event);
	import->report(import->arg, &event);
	return 0;
}

/* -EEXIST a program has published another root. */
static int publish(struct import *import, const struct import_target *target,
		   const struct engine_root *root, struct import_record *record, struct reterr *err)
{
	struct engine_segment *segment =
		engine_segment_find(target->engine, &root->pointer.segment);
	struct engine_root current = {};
	struct engine_frame frame;

	int r = engine_root_current(target->engine, &current);
	if (r < 0 && r != -ENOENT)
		return r;
	if (r == 0 && pointer_equal(&current.pointer, &root->pointer) &&
	    current.payload_size == root->payload_size &&
	    memcmp(current.payload, root->payload, root->payload_size) == 0)
		return 0;
	const bool was_imported =
		current.seq + 1 == record->root_seq ||
		(current.seq == record->root_seq && pointer_equal(&current.pointer, &record->root));
	if (r == 0 && !was_imported)
		return pointer_equal(&current.pointer, &root->pointer)
			       ? 0
			       : refuse_root(&root->pointer, err);
	r = segment ? engine_frame_at(target->engine, segment, root->pointer.offset, &frame)
		    : -ENOENT;
	if (r == -ENOENT || r == -EBADMSG)
		return skip_lost_root(import, &root->pointer);

	record->root_seq = current.seq + 1;
	record->root = root->pointer;
	if (r == 0)
		r = import_record_save(target->tree, record);
	if (r == 0)
		r = tree_sync_files(target->tree, TREE_SPACE, target->caller, err);
	if (r == 0)
		r = engine_root_publish_for(target->engine, current.seq, &root->pointer,
					    root->payload, root->payload_size, nullptr,
					    target->caller, err);
	import->published |= r == 0;
	return r < 0 ? r : 0;
}

/* Also removes the records that earlier points have made, and that were deleted since. */
static int name_records(const struct import *import, const struct import_target *target,
			const struct point_file *file, uint64_t imported_ns)
{
	CLEANUP(point_file_done) struct point_file imported = {};
	const struct points *points = &import->points;

	int r = imported_ns ? read_point(target->tree, imported_ns, &imported) : -EINVAL;
	if (r == 0 || r == -EINVAL)
		r = arrivals_remove_deleted(target, &imported.records, &file->records);
	for (size_t i = 0; r == 0 && i < points->count; i++)
		if (points->items[i].time_ns < file->time_ns)
			r = arrivals_remove_deleted(target, &points->items[i].records,
						    &file->records);
	return r < 0 ? r : arrivals_name_all(target, &file->records);
}

static int complete(struct import *import, const struct import_target *target,
		    const struct point_file *file, struct reterr *err)
{
	struct import_record record;

	int r = import_record_load(target->tree, &record);
	if (r == 0)
		r = name_records(import, target, file, record.point_ns);
	if (r == 0)
		r = engine_sync_for(target->engine, target->caller, err);
	if (r == 0 && file->root.seq > 0)
		r = publish(import, target, &file->root, &record, err);
	record.point_ns = file->time_ns;
	return r < 0 ? r : import_record_save(target->tree, &record);
}

/* Finds what the point lacks. Returns 1 if that is nothing, and the point has been completed. */
static int examine(struct import *import, const struct import_target *target, struct pending *point,
		   struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file file = {};
	const struct point_segment *missing;
	struct reterr why;

	int r = read_point(target->tree, point->time_ns, &file);
	point->state = r == -EINVAL ? POINT_CORRUPT : POINT_UNREAD;
	if (r == -ENOTSUP)
		return point_file_refuse(err);
	if (r < 0)
		return r == -EINVAL ? 0 : r;
	while ((missing = find_missing(target->engine, &file))) {
		/* This names the missing file, and resumes after a crash or a full disk. */
		(void)assemble(target, records_of(&import->points), &missing->uuid, &why);
		if (!has_arrived(target->engine, missing))
			break;
	}
	point->awaited = missing && file.names.count == 0 ? *missing : (struct point_segment){};
	r = missing ? 0 : lacks_records(target, point, &why);
	if (r < 0)
		return r;
	if (file.names.count > 0) {
		point->state = POINT_HAS_LINKS;
		(void)import_refuse_links(-ENOTSUP, &why);
	} else if (missing) {
		point->state = POINT_LACKS_BYTES;
	} else if (r > 0) {
		point->state = POINT_LACKS_RECORDS;
	} else {
		why = (struct reterr){};
		r = complete(import, target, &file, &why);
		if (r != -EEXIST)
			return r < 0 ? reterr_set(err, r, "%s", why.code ? why.text : strerror(-r))
				     : 1;
		point->state = POINT_LACKS_ROOT;
		import->report(import->arg, &why);
	}
	if (point == import->points.items)
		set_problem(import, &why);
	return 0;
}

/* Whether what POINT has been waiting for is there. An error counts, and examine() then reports it. */
static bool is_due(struct import *import, const struct import_target *target, struct pending *point)
{
	struct reterr why;

	if (point->state == POINT_LACKS_BYTES)
		return has_arrived(target->engine, &point->awaited);
	if (point->state != POINT_LACKS_RECORDS)
		return point->state == POINT_UNREAD;
	if (lacks_records(target, point, &why) <= 0)
		return true;
	if (point == import->points.items)
		set_problem(import, &why);
	return false;
}

static int review(struct import *import, const struct import_target *target, struct reterr *err)
{
	struct points *points = &import->points;
	char name[POINT_FILE_NAME_SIZE];
	struct reterr problem = {};

	int r = load_records(target->tree, points);
	for (size_t i = 0; r == 0 && i < points->count; i++) {
		struct pending *point = &points->items[i];
		if (is_due(import, target, point))
			r = examine(import, target, point, err);
		if (r > 0) {
			record_list_done(&import->imported);
			import->imported = point->records;
			point->records = (struct record_list){};
			keep_points(points, i);
			points->has_imported = true;
		}
	}
	if (r < 0)
		(void)reterr_set(&problem, r, "cannot publish its root: %s", strerror(-r));
	else if (points->count == 0 && !points->has_imported)
		(void)reterr_set(&problem, -ENODATA, ".protofs/data/.point-* is missing");
	else if (points->count > 0 && points->items[0].state == POINT_CORRUPT)
		(void)reterr_set(&problem, -ENODATA, ".protofs/data/%s is incomplete or corrupt",
				 point_file_name(points->items[0].time_ns, name));
	else if (points->count > 0)
		return 0; /* examine() or assemble() has named the problem */
	set_problem(import, &problem);
	return r < 0 ? r : 0;
}

/* ---- Events --------------------------------------------------------------------------------- */

static void begin(struct import *import)
{
	mutex_lock(&import->lock);
	import->published = false;
}

static int end(struct import *import, int r)
{
	const bool published = import->published;

	mutex_unlock(&import->lock);
	return r < 0 ? r : published;
}

/* Whether the file NAME in DIR may continue SEGMENT. */
static bool is_next(struct engine *e, struct engine_segment *segment,
		    const struct incoming_dir *dir, const char *name)
{
	struct pack_name piece = {};

	if (!pack_name_parse(name, &piece) && decimal_parse(name, &piece.from) < 0)
		return false;
	if (dir->area == INCOMING_ATOMS && uuid_is_remnant(engine_segment_uuid(segment))) {
		const int r = engine_holder_locate(segment, piece.from, &piece.from);
		if (r < 0)
			return r != -ENOENT && r != -ENODATA;
	}
	return piece.from <= assemble_length(e, engine_segment_uuid(segment));
}

/* The file of an atom may continue each holder of its segment. */
static int continue_segments(struct import *import, const struct import_target *target,
			     const struct incoming_dir *dir, const char *name, struct reterr *err)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct points *points = &import->points;
	struct reterr why;

	int r = engine_holders(target->engine, &dir->segment, false, &holders);
	for (size_t i = 0; r == 0 && i < holders.count; i++) {
		const struct uuid uuid = *engine_segment_uuid(holders.items[i]);
		if (!is_next(target->engine, holders.items[i], dir, name))
			continue;
		r = assemble(target, records_of(points), &uuid, &why);
		if (points->count > 0 && uuid_equal(&points->items[0].awaited.uuid, &uuid))
			set_problem(import, &why);
		if (r < 0)
			*err = why;
	}
	return r;
}

/* Each point may take the file PATH for another atom. */
static int continue_with_record(struct import *import, const struct import_target *target,
				const char *path, struct reterr *err)
{
	char name[DECIMAL_SIZE];

	/* A repeated restore brings back a record that a program has changed since. */
	const struct listed_record *known = record_list_find(&import->imported, path);
	int r = arrivals_drop_repeated(target, path);
	if (r == 0 && known)
		r = arrivals_adopt(target, &import->imported, &known->atom);
	for (size_t i = 0; r == 0 && i < import->points.count; i++) {
		const struct record_list *list = &import->points.items[i].records;
		const struct listed_record *record = record_list_find(list, path);
		if (!record)
			continue;
		const struct incoming_dir dir = {INCOMING_ATOMS, record->atom.segment};
		r = continue_segments(import, target, &dir,
				      decimal_format(record->atom.offset, name), err);
	}
	return r;
}

int import_changed(struct import *import, const struct import_target *target,
		   const struct incoming_dir *dir, const char *name, struct reterr *err)
{
	const int begun = incoming_has_begun(target->tree);
	if (begun <= 0)
		return begun;
	begin(import);
	int r = dir->area == INCOMING_POINTS ? list_points(target->tree, &import->points)
					     : load_records(target->tree, &import->points);
	if (r == 0 && dir->area == INCOMING_RECORDS)
		r = continue_with_record(import, target, name, err);
	else if (r == 0 && dir->area != INCOMING_POINTS)
		r = continue_segments(import, target, dir, name, err);
	const int reviewed = review(import, target, r < 0 ? nullptr : err);
	return end(import, r < 0 ? r : reviewed);
}

/* 1, 0 or -errno. */
static int is_incomplete(struct tree *tree)
{
	struct import_record record;
	struct points points = {};

	int r = incoming_has_begun(tree);
	if (r <= 0)
		return r;
	r = import_record_load(tree, &record);
	if (r < 0 || record.point_ns == IMPORT_CLEARING)
		return r;
	r = list_points(tree, &points);
	return r < 0 ? r : points.count > 0 || !points.has_imported;
}

int import_check_complete(struct tree *tree, struct reterr *err)
{
	const int r = is_incomplete(tree);

	if (r < 0)
		return reterr_set(err, r,
				  "cannot read the files that were copied into .protofs/data: %s",
				  strerror(-r));
	return r == 0 ? 0
		      : reterr_set(
				err, -EINPROGRESS,
				"some of .protofs/data has not arrived, or its root is not published");
}

/* Enters IDLE. An error may leave the state CLEARING. */
static int clear(struct import *import, struct tree *tree)
{
	struct import_record record;

	int r = import_record_load(tree, &record);
	if (r == 0)
		r = record.point_ns != 0 ? 1 : tree_has_entries(tree, TREE_INCOMING);
	if (r <= 0)
		return r;
	record.point_ns = IMPORT_CLEARING;
	r = import_record_save(tree, &record);
	if (r < 0)
		return r;
	const int cleared = incoming_clear(tree);
	record.point_ns = 0;
	r = import_record_save(tree, &record);
	keep_points(&import->points, 0);
	record_list_done(&import->imported);
	import->points.has_imported = false;
	struct reterr problem = {};
	if (cleared < 0) /* what is left counts as an incomplete copy */
		(void)reterr_set(&problem, cleared, "cannot delete the files that it has left: %s",
				 strerror(-cleared));
	set_problem(import, &problem);
	return cleared < 0 ? cleared : r;
}

/* 1, 0 or -errno. */
static int is_clearing(struct tree *tree)
{
	struct import_record record;
	const int r = import_record_load(tree, &record);

	return r < 0 ? r : record.point_ns == IMPORT_CLEARING;
}

int import_prepare(struct import *import, struct tree *tree)
{
	int r = is_clearing(tree); /* the usual case must not wait for another import */
	if (r <= 0)
		return r;
	begin(import);
	r = is_clearing(tree);
	return end(import, r > 0 ? clear(import, tree) : r);
}

int import_resume(struct import *import, struct tree *tree, bool writable)
{
	struct reterr problem;

	int r = import_check_complete(tree, &problem);
	if (r != -EINPROGRESS)
		return r == 0 && writable ? clear(import, tree) : r;
	set_problem(import, &problem);
	return list_points(tree, &import->points);
}

/* ---- Giving up ------------------------------------------------------------------------------ */

static int check_incomplete(struct tree *tree, struct reterr *err)
{
	int r = is_incomplete(tree);
	if (r == 0)
		return reterr_set(err, -EINVAL, "no copy is incomplete");
	return r < 0 ? r : 0;
}

static int fill_newest(struct import *import, const struct import_target *target,
		       struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file file = {};
	int r = -EINVAL;

	for (size_t i = 0; r == -EINVAL && i < import->points.count; i++) {
		point_file_done(&file);
		r = read_point(target->tree, import->points.items[i].time_ns, &file);
	}
	if (r == -EINVAL) /* nothing tells what is missing, so keep what was appended */
		return engine_sync_for(target->engine, target->caller, err);
	if (r == 0)
		r = file.names.count > 0 ? import_refuse_links(-ENOTSUP, err)
					 : load_records(target->tree, &import->points);
	for (size_t i = 0; r == 0 && i < file.count; i++) {
		struct reterr why;
		r = assemble_with_loss(target, records_of(&import->points), &file.segments[i].uuid,
				       file.segments[i].length, &why);
		if (r < 0)
			*err = why;
	}
	if (r == 0)
		r = complete(import, target, &file, err);
	if (r == -EEXIST)
		set_problem(import, err);
	return r;
}

int import_accept_loss(struct import *import, const struct import_target *target,
		       struct reterr *err)
{
	begin(import);
	int r = check_incomplete(target->tree, err);
	if (r == 0)
		r = fill_newest(import, target, err);
	return end(import, r < 0 ? r : clear(import, target->tree));
}

int import_discard(struct import *import, const struct import_target *target, struct reterr *err)
{
	begin(import);
	int r = check_incomplete(target->tree, err);
	if (r == 0)
		r = engine_sync_for(target->engine, target->caller, err);
	return end(import, r < 0 ? r : clear(import, target->tree));
}

/* ---- Life cycle ----------------------------------------------------------------------------- */

int import_new(void (*report)(void *arg, const struct reterr *event), void *arg,
	       struct import **ret)
{
	struct import *import = calloc(1, sizeof(*import));
	if (!import)
		return -ENOMEM;
	import->report = report;
	import->arg = arg;
	mutex_init(&import->lock, "fs.pack_import");
	mutex_init(&import->problem_lock, "fs.pack_import.problem");
	*ret = import;
	return 0;
}

void import_free(struct import *import)
{
	if (!import)
		return;
	keep_points(&import->points, 0);
	record_list_done(&import->imported);
	mutex_done(&import->lock);
	mutex_done(&import->problem_lock);
	free(import);
}
