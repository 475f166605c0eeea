/* Finds the files of records/ that match no atom, and recreates the records of a copy. */
#include "admin/restore/portable_records.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/restore/portable_files.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/le.h"
#include "base/os/dir_iter.h"
#include "base/text/utf8.h"
#include "codec/format_check.h"
#include "engine/part/class.h"
#include "fs/pack/unpack.h"
#include "fs/update/links.h"
#include "process/log.h"

#define RECORDS PORTABLE_DATA "/records"

static const struct incoming_dir records_dir = {.area = INCOMING_RECORDS};

bool portable_records_are_files(const struct portable_copy *copy, const struct point_file *point)
{
	return point->time_ns ? point->has_records : faccessat(copy->fd, RECORDS, F_OK, 0) == 0;
}

void portable_records_done(struct portable_records *records)
{
	record_list_done(&records->directories);
	record_list_done(&records->unlisted);
	record_list_done(&records->salvaged);
}

/* ---- The walk -------------------------------------------------------------------------------- */

struct walk {
	struct portable_records *records;
	const struct point_file *point;
	char path[NESTED_PATH_SIZE]; /* of the current directory, with a final slash */
};

static struct listed_record record_of_file(const struct stat *st)
{
	const struct tree_attr attr = portable_files_attr(st, true);

	return (struct listed_record){.mode = attr.mode & ALLPERMS,
				      .uid = attr.uid,
				      .gid = attr.gid,
				      .mtime_ns = (uint64_t)attr.mtime_ns};
}

static int walk_directory(struct walk *walk, int at, const char *name);

/* No mount has the paths that it skips, and the point tells whether that has lost a record. */
static int visit(struct walk *walk, const struct dir_iter *it, size_t length)
{
	const size_t end = length + strlen(it->name);
	struct stat st;

	if (end >= NESTED_PATH_SIZE)
		return 0;
	strcpy(walk->path + length, it->name);
	if (record_list_find(&walk->point->records, walk->path))
		return 0;
	if (fstatat(it->fd, it->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (S_ISREG(st.st_mode))
		return record_list_add(&walk->records->unlisted, record_of_file(&st), walk->path);
	if (!S_ISDIR(st.st_mode) || end + 1 + TREE_NAME_MAX >= NESTED_PATH_SIZE ||
	    nested_depth(slice_of_text(walk->path)) >= NESTED_DEPTH_MAX)
		return 0;
	const int r = record_list_add(&walk->records->directories, record_of_file(&st), walk->path);
	strcpy(walk->path + end, "/");
	return r < 0 ? r : walk_directory(walk, it->fd, it->name);
}

static int walk_directory(struct walk *walk, int at, const char *name)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const size_t length = strlen(walk->path);

	int r = dir_iter_open(at, name, &it);
	while (dir_iter_next(&it, &r))
		r = visit(walk, &it, length);
	return r == -ENOENT || r == -ENOTDIR || r == -EIO ? 0 : r;
}

/* The tool has failed at such a record, whose atom the original could not commit. */
static void check_atoms(const struct point_file *point, struct restore_from *from)
{
	const struct record_list *list = &point->records;
	uint64_t length = 0;

	for (size_t i = 0; i < list->count; i++) {
		const struct listed_record *record = &list->items[i];
		const struct uuid *uuid = &record->atom.segment;
		if (i == 0 || !uuid_equal(uuid, &record[-1].atom.segment)) {
			const struct point_segment *segment = point_file_find(point, uuid);
			length = point_file_has_remnant(point, uuid) ? UINT64_MAX
				 : segment                           ? segment->length
								     : 0;
		}
		if (record->file_s && record->atom.offset >= length)
			restore_from_flaw(from, RESTORE_FLAW_LOSS,
					  "its point lacks the atom of 'atoms/in/%.380s'",
					  record_list_path(list, record));
	}
}

int portable_records_scan(struct portable_records *records, const struct portable_copy *copy,
			  const struct point_file *point, struct restore_from *from)
{
	struct walk walk = {.records = records, .point = point};

	const int r = walk_directory(&walk, copy->fd, RECORDS);
	check_atoms(point, from);
	return r;
}

/* ---- Salvaging ------------------------------------------------------------------------------- */

/* What the pieces of a copy say about the atom of a record. */
enum verdict : uint8_t { VERDICT_NONE, VERDICT_INTACT, VERDICT_DIFFERS };

struct audit {
	const struct point_file *point;
	enum verdict *verdicts; /* for each record of POINT */
	struct segment_ranges bad;
	struct point_file damaged; /* only the segments that have a bad range */
};

static void audit_done(struct audit *audit)
{
	free(audit->verdicts);
	segment_ranges_done(&audit->bad);
	point_file_done(&audit->damaged);
}

static int audit_segment(struct audit *audit, const struct copy_files *files,
			 const struct point_segment *segment)
{
	const struct record_list *list = &audit->point->records;
	CLEANUP(unpack_done) struct unpack u = {};
	bool is_damaged = false;

	int r = unpack_init(&u, files, &segment->uuid, (struct unpack_records){&list, 1});
	while (r == 0 && u.span.to < segment->length && (r = unpack_seek(&u, u.span.to)) == 0) {
		const bool intact = span_is_intact(&u.span);
		for (const struct listed_record *record = nullptr;
		     (record = record_list_of_atom(list, &u.span.atom, record));) {
			enum verdict *verdict = &audit->verdicts[record - list->items];
			if (*verdict != VERDICT_INTACT)
				*verdict = intact ? VERDICT_INTACT : VERDICT_DIFFERS;
		}
		const struct segment_range range = {segment->uuid, u.span.from, u.span.to};
		r = intact ? 0 : segment_ranges_add(&audit->bad, &range);
		is_damaged |= !intact;
	}
	return r == 0 && is_damaged ? point_file_add(&audit->damaged, segment) : r;
}

/* A file that differs from its atom, but has the time that the point states, is corrupt. */
static bool is_unmatched(const struct audit *audit, size_t index, const struct stat *file)
{
	const struct listed_record *record = &audit->point->records.items[index];
	const struct engine_pointer *atom = &record->atom;
	const struct segment_range frame = {atom->segment, atom->offset,
					    atom->offset + ENGINE_FRAME_HEADER_SIZE +
						    (uint64_t)file->st_size};

	if (audit->verdicts[index] == VERDICT_DIFFERS)
		return (uint64_t)file->st_mtim.tv_sec != record->file_s;
	return segment_ranges_find(&audit->bad, &frame, nullptr) ||
	       point_file_has_remnant(&audit->damaged, &atom->segment);
}

/* -ENOENT unless PATH is a regular file. */
static int stat_file(const struct portable_copy *copy, const char *path, struct stat *ret)
{
	char whole[sizeof(RECORDS) + NESTED_PATH_SIZE];

	(void)snprintf(whole, sizeof(whole), RECORDS "/%s", path);
	return fstatat(copy->fd, whole, ret, 0) == 0 && S_ISREG(ret->st_mode) ? 0 : -ENOENT;
}

static int salvage(struct portable_records *records, const char *path, const struct stat *file)
{
	CLEANUP(buf_done) struct buf shown = {.max = SIZE_MAX};
	struct listed_record record = record_of_file(file);

	record.atom = (struct engine_pointer){records->segment.uuid, records->segment.length};
	records->segment.length += ENGINE_FRAME_HEADER_SIZE + (uint64_t)file->st_size;
	const int r = utf8_append_escaped(&shown, path);
	if (r < 0)
		return r;
	log_warning("unverified, and with a new pointer: 'atoms/in/%.*s'", (int)shown.size,
		    (const char *)shown.data);
	return record_list_add(&records->salvaged, record, path);
}

static int salvage_unmatched(struct portable_records *records, struct portable_copy *copy,
			     const struct point_file *point)
{
	const struct copy_files files = portable_copy_pieces(copy);
	const struct record_list *list = &point->records;
	struct audit audit = {.point = point,
			      .verdicts = calloc(list->count + 1, sizeof(enum verdict))};
	struct stat st;

	int r = audit.verdicts ? 0 : -ENOMEM;
	for (size_t i = 0; r == 0 && i < point->count; i++)
		r = audit_segment(&audit, &files, &point->segments[i]);
	for (size_t i = 0; r == 0 && audit.bad.count > 0 && i < list->count; i++) {
		const char *path = record_list_path(list, &list->items[i]);
		if (audit.verdicts[i] != VERDICT_INTACT && list->items[i].file_s &&
		    stat_file(copy, path, &st) == 0 && is_unmatched(&audit, i, &st))
			r = salvage(records, path, &st);
	}
	audit_done(&audit);
	return r;
}

int portable_records_salvage(struct portable_records *records, struct portable_copy *copy,
			     const struct point_file *point, struct restore_from *from)
{
	const struct record_list *unlisted = &records->unlisted;
	struct stat st;

	int r = uuid_random(&records->segment.uuid);
	class_mark_log(&records->segment.uuid);
	if (unlisted->count > 0 && !from->incomplete)
		log_warning(RECORDS ": skipping files that its point does not list (cp keeps "
				    "deleted records): %zu, such as '%s'",
			    unlisted->count, record_list_path(unlisted, unlisted->items));
	for (size_t i = 0; r == 0 && from->incomplete && i < unlisted->count; i++) {
		const char *path = record_list_path(unlisted, &unlisted->items[i]);
		if (stat_file(copy, path, &st) == 0)
			r = salvage(records, path, &st);
	}
	return r == 0 && from->options.accept ? salvage_unmatched(records, copy, point) : r;
}

/* ---- The new segment ------------------------------------------------------------------------- */

struct open_file {
	struct copy_files files;
	struct copy_file file;
};

static void close_file(struct open_file *open)
{
	if (open->file.is_open)
		open->files.close(&open->file);
}

static int read_file(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct open_file *open = arg;

	return open->files.read(open->files.self, &open->file, data, size, offset);
}

/* The format that atoms/in would give to the file. */
static uint8_t format_of(const char *path, struct open_file *open)
{
	const uint8_t format = text_ends_with_nocase(path, ".json")      ? ENGINE_FORMAT_JSON
			       : text_ends_with_nocase(path, ".msgpack") ? ENGINE_FORMAT_MSGPACK
									 : ENGINE_FORMAT_RAW;

	return format != ENGINE_FORMAT_RAW &&
			       format_check(format, open->file.size, read_file, open, nullptr) == 0
		       ? format
		       : ENGINE_FORMAT_RAW;
}

/* Reads the bytes [FROM, TO) of the frame of PATH, which ends at END. */
static int read_frame(struct portable_copy *copy, const char *path, uint64_t from, uint64_t to,
		      uint64_t end, uint8_t *data)
{
	CLEANUP(close_file) struct open_file open = {.files = portable_copy_pieces(copy)};
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	const int r = open.files.open(open.files.self, &records_dir, path, &open.file);
	if (r < 0 || open.file.size != end - sizeof(header))
		return r < 0 ? r : -EBADMSG;
	if (from < sizeof(header)) {
		store_le64(header, open.file.size);
		header[sizeof(header) - 1] = format_of(path, &open);
	}
	while (from < to && from < sizeof(header))
		*data++ = header[from++];
	return from < to ? read_file(&open, data, (size_t)(to - from), from - sizeof(header)) : 0;
}

static int by_offset(const void *record, const void *offset)
{
	return compare_u64(&((const struct listed_record *)record)->atom.offset, offset);
}

int portable_records_read(const struct portable_records *records, struct portable_copy *copy,
			  const struct segment_range *range, void *data)
{
	const struct record_list *list = &records->salvaged;
	size_t next = array_lower_bound(list->items, list->count, sizeof(*list->items),
					&(uint64_t){range->from + 1}, by_offset);
	int r = range->to <= records->segment.length ? 0 : -ENOENT;

	for (uint64_t at = range->from; r == 0 && at < range->to; next++) {
		const struct listed_record *record = &list->items[next - 1];
		const uint64_t start = record->atom.offset;
		const uint64_t end = next < list->count ? record[1].atom.offset
							: records->segment.length;
		r = read_frame(copy, record_list_path(list, record), at - start,
			       min_u64(end, range->to) - start, end - start,
			       (uint8_t *)data + (at - range->from));
		at = end;
	}
	return r;
}

/* ---- The tree -------------------------------------------------------------------------------- */

/* Creates the directories above the last name in PATH. Some tools omit empty ones. */
static int make_parents(struct tree *tree, const char *path)
{
	char names[NESTED_PATH_SIZE], *rest = names;
	struct tree_attr attr = {.inode = TREE_NAMES};
	int r = 0;

	(void)snprintf(names, sizeof(names), "%s", path);
	while (r == 0 && strchr(rest, '/')) {
		const struct tree_new wanted = {.parent = attr.inode,
						.name = strsep(&rest, "/"),
						.mode = S_IFDIR | 0755,
						.uid = geteuid(),
						.gid = getegid()};
		r = tree_lookup(tree, wanted.parent, wanted.name, &attr);
		if (r == -ENOENT)
			r = tree_make(tree, &wanted, &attr);
	}
	return r;
}

/* In the order of the atoms, in which `export` and `gc` then read those. */
static int store_links(const struct record_list *list, struct tree *tree)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < list->count; i++) {
		const struct listed_record *record = &list->items[i];
		const struct named_atom atom = {.pointer = record->atom,
						.mode = S_IFREG | (record->mode & ACCESSPERMS),
						.uid = geteuid() == 0 ? record->uid : geteuid(),
						.gid = record->gid,
						.mtime_ns = record->mtime_ns};
		r = make_parents(tree, record_list_path(list, record));
		if (r == 0)
			r = names_make_link(nullptr, tree, record_list_path(list, record), &atom);
	}
	return r;
}

static int store_directory(const char *path, const struct listed_record *directory,
			   struct tree *tree)
{
	const struct tree_attr wanted = {.mode = S_IFDIR | directory->mode,
					 .uid = directory->uid,
					 .gid = directory->gid,
					 .mtime_ns = (int64_t)directory->mtime_ns};
	struct tree_attr attr;

	const int r = nested_lookup(tree, path, &attr);
	return r < 0 ? r
		     : tree_set(tree, attr.inode,
				TREE_SET_MODE | TREE_SET_UID | TREE_SET_GID | TREE_SET_MTIME,
				&wanted, &attr);
}

int portable_records_store(const struct portable_records *records, const struct point_file *point,
			   struct tree *tree)
{
	const struct record_list *directories = &records->directories;
	char inside[NESTED_PATH_SIZE];

	int r = store_links(&point->records, tree);
	if (r == 0)
		r = store_links(&records->salvaged, tree);
	for (size_t i = 0; r == 0 && i < directories->count; i++) {
		(void)snprintf(inside, sizeof(inside), "%s/",
			       record_list_path(directories, &directories->items[i]));
		r = make_parents(tree, inside);
	}
	/* Last, since new entries change their times. */
	for (size_t i = 0; r == 0 && i < directories->count; i++)
		r = store_directory(record_list_path(directories, &directories->items[i]),
				    &directories->items[i], tree);
	return r;
}
