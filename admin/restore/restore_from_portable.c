/*
 * Reads a file copy of a portable mount, with the same result as copying it into a new mount.
 *
 * Its newest point says what it must have. It may have more, because cp deletes nothing. Such atoms
 * are kept as far as they verify: they might be newer ones, whose point file is missing.
 */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/restore/portable_files.h"
#include "admin/restore/portable_records.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/model/errors.h"
#include "base/os/dir_iter.h"
#include "base/text/utc.h"
#include "fs/pack/unpack.h"
#include "process/inherited.h"
#include "process/log.h"

struct portable {
	struct restore_from from;
	struct portable_copy copy;
	struct copy_files pieces;
	struct point_file point; /* with the further atoms; sorted. Its time is 0 if none is valid */
	uint64_t root_ns;        /* of the point that gave the last root */
	bool suggested;          /* an earlier point */
	bool is_unpacking;
	struct unpack unpack; /* of the segment that was read last */
	struct portable_files files;
	bool has_links; /* in place of the files of RECORDS */
	struct portable_records records;
	const struct record_list *listed; /* by POINT */
};

static struct portable *portable_of(struct restore_from *from)
{
	return (struct portable *)from;
}

static int explain(int r, struct reterr *err)
{
	if (r == -ENOTSUP)
		return point_file_refuse(err);
	return r < 0 ? reterr_set(err, r, "cannot read " PORTABLE_DATA ": %s", strerror(-r)) : r;
}

/* ---- Points ---------------------------------------------------------------------------------- */

struct point_search {
	uint64_t limit_ns;
	uint64_t found_ns; /* the newest point that is not after LIMIT_NS, or 0 */
	uint64_t later_ns; /* the point after that, or 0 */
};

static int note_point(void *arg, const char *name)
{
	struct point_search *search = arg;
	uint64_t time_ns;

	if (!point_file_parse_name(name, &time_ns))
		return 0;
	if (time_ns <= search->limit_ns && time_ns > search->found_ns)
		search->found_ns = time_ns;
	if (time_ns > search->limit_ns && (search->later_ns == 0 || time_ns < search->later_ns))
		search->later_ns = time_ns;
	return 0;
}

static int search_points(const struct portable *p, struct point_search *search)
{
	const struct incoming_dir dir = {.area = INCOMING_POINTS};

	return p->pieces.list(p->pieces.self, &dir, note_point, search);
}

/* Reads the newest valid point that is not after LIMIT_NS. RET stays zeroed if there is none. */
static int read_point(const struct portable *p, uint64_t limit_ns, struct point_file *ret)
{
	for (;;) {
		struct point_search search = {.limit_ns = limit_ns};
		int r = search_points(p, &search);
		if (r < 0 || search.found_ns == 0)
			return r;
		r = unpack_point(&p->pieces, search.found_ns, ret);
		if (r != -EINVAL)
			return r;
		point_file_done(ret);
		limit_ns = search.found_ns - 1;
	}
}

/* A filesystem without atoms has no point. */
static int choose_point(struct portable *p, struct reterr *err)
{
	const uint64_t at_ns = p->from.options.at_ns;
	struct point_search search = {.limit_ns = at_ns ? at_ns : UINT64_MAX};
	char name[POINT_FILE_NAME_SIZE], time[UTC_TEXT_SIZE];

	int r = search_points(p, &search);
	if (r == 0)
		r = search.found_ns ? read_point(p, search.found_ns, &p->point)
				    : portable_copy_has_atoms(&p->copy);
	if (r < 0)
		return explain(r, err);
	if (at_ns && !search.found_ns && !search.later_ns)
		return reterr_set(err, -ERANGE, "it records no time: restore it without --at");
	if (at_ns && !search.found_ns)
		return reterr_set(err, -ERANGE, "the earliest time that can be restored is %s",
				  utc_format(search.later_ns, time));
	if (at_ns)
		log_warning(
			"--at does not select the ordinary files of a file copy: they are those that were copied last");
	p->from.unlisted = r > 0 || p->point.time_ns != search.found_ns;
	if (p->from.unlisted)
		restore_from_flaw(
			&p->from, RESTORE_FLAW_LOSS,
			PORTABLE_DATA
			"/%s is %s, so the newest root is unknown, and atoms or names may be missing",
			r > 0 ? POINT_FILE_PREFIX "*" : point_file_name(search.found_ns, name),
			r > 0 ? "missing" : "incomplete or corrupt");
	p->from.time_ns = p->root_ns = p->point.time_ns;
	if (p->point.layout != LAYOUT_STANDARD)
		p->from.layout = p->point.layout;
	if (p->from.layout == LAYOUT_FILES) /* a user has made it */
		p->copy.has_atoms_link = false;
	/* Only a point or the views show that the original had the standard layout. */
	if (p->from.layout == LAYOUT_STANDARD && !p->point.time_ns && !p->copy.has_old_views)
		p->from.layout = LAYOUT_RECORDS;
	p->from.properties = *p->point.properties ? p->point.properties : nullptr;
	point_file_sort(&p->point);
	r = segment_ranges_add_all(&p->from.accepted, &p->point.lost);
	return explain(r < 0 ? r : segment_ranges_add_all(&p->from.lost, &p->point.lost), err);
}

/* An interrupted copy has the new point file, but only the atoms of the previous one. */
static void suggest_earlier_point(struct portable *p)
{
	struct point_search search = {.limit_ns = p->point.time_ns - 1};
	char time[UTC_TEXT_SIZE];

	if (!p->suggested && p->point.time_ns && search_points(p, &search) == 0 && search.found_ns)
		log_warning("if the last copy was interrupted, --at %s restores the one before",
			    utc_format(search.found_ns, time));
	p->suggested = true;
}

static int portable_root(struct restore_from *from, struct engine_root *ret, struct reterr *)
{
	*ret = portable_of(from)->point.root;
	return ret->seq > 0 ? 0 : -ENOENT;
}

static int portable_older_root(struct restore_from *from, struct engine_root *ret,
			       struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file older = {};
	struct portable *p = portable_of(from);

	const int r = p->root_ns ? read_point(p, p->root_ns - 1, &older) : 0;
	if (r < 0 || older.root.seq == 0)
		return explain(r, err);
	p->root_ns = older.time_ns;
	*ret = older.root;
	return 1;
}

/* ---- Segments -------------------------------------------------------------------------------- */

static int seek(struct portable *p, const struct uuid *segment, uint64_t offset)
{
	int r = 0;

	if (!p->is_unpacking || !uuid_equal(&p->unpack.segment, segment)) {
		unpack_done(&p->unpack);
		r = unpack_init(&p->unpack, &p->pieces, segment,
				(struct unpack_records){&p->listed, 1});
		p->is_unpacking = r == 0;
	}
	if (r == 0)
		r = unpack_seek(&p->unpack, offset);
	if (r == 0)
		r = segment_ranges_add_all(&p->from.accepted, &p->unpack.lost);
	return r < 0 ? r : segment_ranges_add_all(&p->from.lost, &p->unpack.lost);
}

/* Raises the length of SEGMENT to what verifies, or without the newest point to all its pieces. */
static int extend(struct portable *p, struct point_segment *segment)
{
	int r;

	while ((r = seek(p, &segment->uuid, segment->length)) == 0 &&
	       segment->length < p->unpack.length &&
	       (p->from.unlisted || span_is_intact(&p->unpack.span)))
		segment->length = p->from.unlisted ? p->unpack.length : p->unpack.span.to;
	return r;
}

static int add_further_atoms(struct portable *p)
{
	CLEANUP(point_file_done) struct point_file others = {};
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	const size_t listed = p->point.count;
	bool has_grown = false;

	int r = dir_iter_open(p->copy.fd, PORTABLE_DATA "/.log", &it);
	if (r == -ENOENT || r == -ENOTDIR)
		return 0;
	while (dir_iter_next(&it, &r)) {
		struct point_segment other = {};
		if (uuid_parse(it.name, &other.uuid) == 0 &&
		    !point_file_find(&p->point, &other.uuid))
			r = point_file_add(&others, &other);
	}
	for (size_t i = 0; r == 0 && i < others.count; i++)
		r = point_file_add(&p->point, &others.segments[i]);
	for (size_t i = 0; r == 0 && i < p->point.count; i++) {
		const uint64_t length = p->point.segments[i].length;
		r = extend(p, &p->point.segments[i]);
		/* Only the missing point could name the files of newer records, but an index shows them. */
		const bool is_indexed = !uuid_is_zero(&p->unpack.span.atom.segment);
		has_grown |= i < listed && (p->point.segments[i].length > length ||
					    (is_indexed && !p->has_links));
	}
	point_file_sort(&p->point);
	if (has_grown && !p->from.unlisted)
		restore_from_flaw(&p->from, RESTORE_FLAW_LOSS,
				  "some atoms are newer than " PORTABLE_DATA "/" POINT_FILE_PREFIX
				  "*: the last point file is missing, so the root may be outdated");
	return r;
}

/* Adds the segment of the salvaged files to the point. */
static int find_records(struct portable *p)
{
	int r = portable_records_scan(&p->records, &p->copy, &p->point, &p->from);
	if (r == 0)
		r = portable_records_salvage(&p->records, &p->copy, &p->point, &p->from);
	if (r == 0 && p->records.salvaged.count > 0)
		r = point_file_add(&p->point, &p->records.segment);
	point_file_sort(&p->point);
	return r;
}

static int portable_list(struct restore_from *from, restore_segment_fn *fn, void *arg,
			 struct reterr *)
{
	const struct point_file *point = &portable_of(from)->point;
	int r = 0;

	for (size_t i = 0; r == 0 && i < point->count; i++)
		r = fn(arg, &point->segments[i].uuid, point->segments[i].length);
	return r;
}

static int lose_span(struct portable *p, uint64_t length)
{
	const struct span *span = &p->unpack.span;
	const struct segment_range bad = unpack_loss(&p->unpack, span->from, length, &p->from.lost);

	const int r = restore_from_lose(&p->from, &bad, span->why.text);
	if (span->to >= length)
		suggest_earlier_point(p);
	return r;
}

static int portable_read(struct restore_from *from, const struct segment_range *range, void *data,
			 struct reterr *err)
{
	struct portable *p = portable_of(from);
	const struct point_segment *segment = point_file_find(&p->point, &range->segment);
	const struct span *span = &p->unpack.span;
	int r = segment && range->to <= segment->length ? 0 : -ENOENT;

	if (r == 0 && uuid_equal(&range->segment, &p->records.segment.uuid))
		return explain(portable_records_read(&p->records, &p->copy, range, data), err);
	for (uint64_t at = range->from; r == 0 && at < range->to; at = span->to) {
		r = seek(p, &range->segment, at);
		if (r == 0 && !span_is_intact(span))
			r = lose_span(p, segment->length);
		if (r == 0)
			r = unpack_read(
				&p->unpack, (uint8_t *)data + (at - range->from),
				(size_t)((span->to < range->to ? span->to : range->to) - at), at);
	}
	return explain(r, err);
}

/* ---- Files ----------------------------------------------------------------------------------- */

static int portable_populate(struct restore_from *from, struct tree *tree, bool with_data,
			     struct reterr *err)
{
	struct portable *p = portable_of(from);

	inherited_limits(); /* each level of directories takes a descriptor */
	const int r = p->has_links
			      ? portable_links_load(&p->copy, &p->point, from, tree, err)
			      : explain(portable_records_store(&p->records, &p->point, tree), err);
	return r < 0 ? r
		     : portable_files_load(&p->copy, from, tree, with_data ? nullptr : &p->files,
					   err);
}

static int portable_open_file(struct restore_from *from, uint64_t inode)
{
	struct portable *p = portable_of(from);

	return portable_files_open(&p->files, &p->copy, inode);
}

/* ---- Life cycle ------------------------------------------------------------------------------ */

static void portable_close(struct restore_from *from)
{
	struct portable *p = portable_of(from);

	restore_from_done(from);
	portable_files_done(&p->files);
	portable_records_done(&p->records);
	unpack_done(&p->unpack);
	point_file_done(&p->point);
	fd_close(&p->copy.fd);
	free(p);
}

static const struct restore_from_ops portable_ops = {
	.root = portable_root,
	.older_root = portable_older_root,
	.list = portable_list,
	.read = portable_read,
	.close = portable_close,
	.populate = portable_populate,
	.open_file = portable_open_file,
};

/* An export has neither checksums nor the pointers of its names. A mount can import it all the same. */
static int check_export(struct portable *p, struct reterr *err)
{
	if (!p->from.options.accept)
		return reterr_set(
			err, -ERR_NO_BACKUP,
			"it is an export, not a backup. To get its files and records back, mount a new "
			"filesystem from `protofs create`, and run `cp -aT EXPORT MNT`");
	restore_from_flaw(&p->from, RESTORE_FLAW_LOSS,
			  "it is an export, so its atoms, records and root are left out: "
			  "`cp -aT EXPORT/.protofs MNT/.protofs` adds them to the new mount");
	return 0;
}

static int check_star(struct portable *p, struct reterr *err)
{
	if (!p->from.options.accept)
		return reterr_set(
			err, -ERR_NO_BACKUP,
			"it has the link 'atoms', but not the records in .protofs: copy `MNT/.`, since `MNT/*` omits "
			"them. `protofs restore --allow-data-loss` restores only ordinary files");
	restore_from_flaw(&p->from, RESTORE_FLAW_LOSS,
			  "it lacks .protofs, and so the records of the original");
	return 0;
}

/* A mount without atoms lists no .protofs, so its copy counts as whole unless something contradicts that. */
static int check_only_files(struct portable *p, struct reterr *err)
{
	char trace[PATH_MAX];

	if (p->from.options.for_repair)
		return reterr_set(err, -ERR_NO_BACKUP,
				  "it holds no segment that a repair could use");
	if (portable_copy_is_export(&p->copy))
		return check_export(p, err);
	if (p->copy.has_atoms_link)
		return check_star(p, err);
	const int r = portable_copy_find_trace(&p->copy, trace);
	if (r <= 0)
		return r < 0 ? reterr_set(err, r, "cannot list its files: %s", strerror(-r)) : 0;
	if (!p->from.options.accept)
		return reterr_set(
			err, -ERR_NO_BACKUP,
			"it holds no segment, but '%.200s' is part of a store or a backup. If that is in a "
			"subdirectory, specify it. `protofs restore --allow-data-loss` restores only ordinary files",
			trace);
	restore_from_flaw(
		&p->from, RESTORE_FLAW_LOSS,
		"it has only ordinary files. If the original had atoms, they are missing");
	return 0;
}

/* A bucket is recognized by its manifests, so one that has lost them ends up here. */
static int refuse_unknown(const struct portable_copy *copy, struct reterr *err)
{
	char wal[PATH_MAX + sizeof("/wal")];

	(void)snprintf(wal, sizeof(wal), "%s/wal", copy->top);
	if (io_dir_is_empty(wal) != 0)
		return reterr_set(err, -ERR_NO_BACKUP,
				  "it holds no segment, so it is not a store or a backup");
	return reterr_set(
		err, -ERR_NO_BACKUP,
		"it is not a store or a backup, although it has wal/. If it is a bucket, its manifests "
		"(roots/) are missing: restore them, or run `protofs fsck --cloud STORE` on its owner");
}

int restore_from_portable(const char *dir, const struct restore_options *options,
			  struct reterr *err, struct restore_from **ret)
{
	struct portable *p = calloc(1, sizeof(*p));

	if (!p)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = portable_copy_open(dir, &p->copy);
	r = r == -ERR_WRONG_BACKUP_KIND ? refuse_unknown(&p->copy, err) : explain(r, err);
	p->pieces = portable_copy_pieces(&p->copy);
	p->from = (struct restore_from){.ops = &portable_ops,
					.options = *options,
					.layout = p->copy.layout,
					.only_files = !p->copy.has_data,
					.files_dir = p->copy.top};
	if (r == 0 && !p->copy.has_data)
		r = check_only_files(p, err);
	if (r == 0)
		r = choose_point(p, err);
	p->listed = &p->point.records;
	p->has_links = !portable_records_are_files(&p->copy, &p->point);
	if (r == 0 && !options->at_ns)
		r = explain(add_further_atoms(p), err);
	if (r == 0 && !p->has_links && !options->for_repair)
		r = explain(find_records(p), err);
	if (r < 0) {
		portable_close(&p->from);
		return r;
	}
	if (p->copy.has_old_views)
		log_warning(
			"skipping wal/ and the other views in '%s', which may be outdated; to read that state, name wal/ itself",
			p->copy.top);
	*ret = &p->from;
	return 0;
}
