/*
 * What a backup records about itself: its store, its root and its recovery points. Each fact in
 * roots/ is in at least two files.
 */
#include "admin/backup/backup_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/text/utc.h"
#include "codec/atom_pointers.h"
#include "codec/root_json.h"
#include "process/log.h"

#define CURRENT "roots/current"
#define SPARE "roots/spare"
constexpr char STORE[] = "roots/store";
constexpr char ENCRYPTED[] = "roots/encrypted";

/* A store has at most 2^25 segments. */
constexpr size_t LIST_MAX = 1 << 25;

static bool is_absent(int r)
{
	return r == -ENOENT || r == -ENOTDIR;
}

static int failed(const char *path, int r, struct reterr *err)
{
	if (r == -ENOTSUP)
		return point_file_refuse(err);
	return reterr_set(err, r, "%s: %s", path,
			  r == -EBADMSG ? "not a valid backup root" : strerror(-r));
}

static int replace(const struct backup_dir *dir, const char *path, struct slice text,
		   struct reterr *err)
{
	CLEANUP(fd_close) int roots = openat(dir->top, "roots", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	const int r = roots < 0 ? -errno
				: io_replace_file(roots, path + strlen("roots/"), text.data,
						  text.size, 0644);
	return r < 0 ? failed(path, r, err) : 0;
}

static int parse_point(struct backup_dir *dir, struct slice text, uint64_t time_ns)
{
	struct point_file *point = &dir->point;

	point_file_done(point);
	const int r = text.size > 0 ? point_file_parse(text, point) : -EINVAL;
	if (r < 0) {
		point_file_done(point);
		return r;
	}
	point->time_ns = time_ns;
	dir->of_follower = point->of_follower;
	point_file_sort(point);
	return 0;
}

/* ---- The list of segments ------------------------------------------------------------------- */

/* Manual copies and older backups lack some or all members besides the root. */
static int parse_record(struct backup_dir *dir, struct slice text)
{
	bool encrypted = false;

	dir->list.max = LIST_MAX * sizeof(struct uuid);
	buf_clear(&dir->list);
	if (root_parse_format(text, &(uint32_t){}) == -ENOTSUP)
		return -ENOTSUP;
	int r = root_parse_segments(text, &dir->list);
	dir->has_list = r == 0;
	if (r < 0)
		return r == -ENOENT ? root_parse(text, &(struct engine_root){}) : r;
	if (dir->list.size > 0)
		qsort(dir->list.data, dir->list.size / sizeof(struct uuid), sizeof(struct uuid),
		      compare_uuids);
	dir->of_follower = root_is_of_follower(text);
	if (root_parse_point_time(text, &dir->time_ns) < 0)
		dir->time_ns = 0;
	r = root_parse_origin(text, &dir->store, &dir->lineage, &dir->bookmark, &encrypted);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	dir->has_store = true;
	dir->encrypted |= encrypted;
	return parse_point(dir, text, dir->time_ns);
}

static int read_record(struct backup_dir *dir, const char *path)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};

	int r = io_read_file(dir->top, path, &text);
	/* `cat MNT/roots/current >` leaves an empty file if the store has no root yet. */
	if (r == 0 && text.size == 0)
		return dir->made ? -EBADMSG : -ENOENT;
	if (r == 0)
		r = parse_record(dir, buf_slice(&text));
	return r == -EINVAL ? -EBADMSG : r;
}

static int read_records(struct backup_dir *dir, struct reterr *err)
{
	dir->record = CURRENT;
	const int r = read_record(dir, CURRENT);
	if (!is_absent(r) && !backup_dir_is_damage(r))
		return r < 0 ? failed(CURRENT, r, err) : 0;
	const int spare = read_record(dir, SPARE);
	if (spare == 0)
		dir->record = SPARE;
	else if (!is_absent(spare) && !backup_dir_is_damage(spare))
		return failed(SPARE, spare, err);
	if (is_absent(r) && spare < 0)
		dir->unfinished = dir->made;
	else
		(void)failed(CURRENT, r, &dir->damage);
	return 0;
}

int backup_dir_check_spare(const struct backup_dir *dir, struct reterr *err)
{
	CLEANUP(buf_done) struct buf current = {.max = POINT_FILE_SIZE_MAX};
	CLEANUP(buf_done) struct buf spare = {.max = POINT_FILE_SIZE_MAX};

	if (!dir->has_list || dir->point.time_ns == 0 || dir->damage.code)
		return 0;
	int r = io_read_file(dir->top, CURRENT, &current);
	if (r < 0)
		return failed(CURRENT, r, err);
	r = io_read_file(dir->top, SPARE, &spare);
	if (r < 0)
		return reterr_set(err, is_absent(r) || backup_dir_is_damage(r) ? -EBADMSG : r,
				  SPARE ": %s", strerror(-r));
	if (spare.size == current.size && spare.size > 0 &&
	    memcmp(spare.data, current.data, spare.size) == 0)
		return 0;
	return reterr_set(err, -EBADMSG,
			  SPARE " differs from " CURRENT
				": one of them is damaged, or a backup was interrupted");
}

bool backup_dir_lists(const struct backup_dir *dir, const struct uuid *segment)
{
	return !dir->has_list ||
	       (dir->list.size > 0 &&
		bsearch(segment, dir->list.data, dir->list.size / sizeof(struct uuid),
			sizeof(struct uuid), compare_uuids));
}

/* ---- The store ------------------------------------------------------------------------------ */

/* Only `protofs backup` writes that file. */
static int read_store(const struct backup_dir *dir, struct uuid *ret)
{
	CLEANUP(fd_close) int fd = openat(dir->top, STORE, O_RDONLY | O_CLOEXEC);
	char text[UUID_TEXT_LENGTH + 1] = "";

	const int r = fd < 0 ? -errno : fd_read_at(fd, text, UUID_TEXT_LENGTH, 0, &(size_t){});
	return r == 0 && uuid_parse(text, ret) < 0 ? -EBADMSG : r;
}

static int write_store(const struct backup_dir *dir, const struct uuid *store, struct reterr *err)
{
	char line[UUID_TEXT_LENGTH + 2] = "";
	struct uuid old = {{}};

	if (read_store(dir, &old) == 0 && uuid_equal(&old, store))
		return 0;
	uuid_format(store, line)[UUID_TEXT_LENGTH] = '\n';
	return replace(dir, STORE, slice_of_text(line), err);
}

bool backup_record_exists(int top)
{
	return faccessat(top, STORE, F_OK, 0) == 0 || faccessat(top, SPARE, F_OK, 0) == 0;
}

int backup_record_read(struct backup_dir *dir, struct reterr *err)
{
	struct uuid store = {{}};

	const int found = read_store(dir, &store);
	dir->made = !is_absent(found);
	dir->encrypted = faccessat(dir->top, ENCRYPTED, F_OK, 0) == 0;
	if (!dir->encrypted && !is_absent(-errno))
		return failed(ENCRYPTED, -errno, err);
	const int r = read_records(dir, err);
	if (r < 0)
		return r;
	if (found == 0 && !dir->has_store) {
		dir->store = store;
		dir->has_store = true;
	}
	if (!dir->has_store)
		return is_absent(found) || found == -EBADMSG ? 0 : failed(STORE, found, err);
	dir->made = true;
	dir->layout = layout_of(&dir->store);
	if (dir->lineage.count == 0)
		lineage_advance(&dir->lineage, &dir->store, dir->time_ns);
	return backup_find_preserved(dir, err);
}

int backup_dir_begin(struct backup_dir *dir, const struct uuid *store, struct reterr *err)
{
	uint64_t segments = 0;

	/* The segments of a manual copy do not count as this store's before the commit. */
	const int r = dir->made ? 0 : backup_dir_list(dir, backup_dir_count, &segments, err);
	if (r < 0 || dir->made || segments > 0)
		return r;
	dir->store = *store;
	dir->made = dir->has_store = true;
	return write_store(dir, store, err);
}

/* ---- The root ------------------------------------------------------------------------------- */

/*
 * Recovers ROOT's payload: TEXT itself if PUBLISHED, else its member "payload". A payload with
 * another pointer is dropped, since the operator has edited the file to select an older root.
 */
static int read_payload(struct slice text, bool published, struct engine_root *root)
{
	struct engine_root shown;

	if (published) {
		if (text.size > sizeof(root->payload))
			return 0; /* too large for a payload: restore only the pointer */
		memcpy(root->payload, text.data, text.size);
		root->payload_size = (uint32_t)text.size;
		return 0;
	}
	int r = root_parse_payload(text, root);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = root_parse((struct slice){.data = root->payload, .size = root->payload_size}, &shown);
	if (r == 0 && !pointer_equal(&shown.pointer, &root->pointer))
		root->payload_size = 0;
	return 0;
}

/*
 * In a copy of a mount, roots/current (with the contents CURRENT) yields to space/space_root in two
 * cases. If both name the same atom, only space_root has the publisher's text. And cp(1) copies
 * space/ before wal/ but roots/ after it, so a commit in between leaves roots/current without data.
 */
static bool prefers_space_root(const struct backup_dir *dir, struct slice current)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_PARSE_SIZE_MAX};
	char name[UUID_TEXT_LENGTH + 1];
	struct engine_root newest, shown;
	struct stat st = {.st_size = 0};

	if (root_parse(current, &newest) < 0 ||
	    io_read_file(dir->top, "space/space_root", &text) < 0 ||
	    root_parse(buf_slice(&text), &shown) < 0)
		return false;
	if (pointer_equal(&newest.pointer, &shown.pointer))
		return true;
	if (fstatat(dir->segments, uuid_format(&newest.pointer.segment, name), &st, 0) < 0 &&
	    errno != ENOENT)
		return false;
	if (newest.pointer.offset < (uint64_t)st.st_size)
		return false;
	log_warning(
		"roots/current was published after its segment was copied: using the older root in space/space_root");
	return true;
}

int backup_dir_read_root(const struct backup_dir *dir, struct engine_root *ret, struct reterr *err)
{
	const struct {
		const char *name;
		bool published; /* the file holds the client's original text */
	} files[] = {
		{dir->record, false},
		{"current", false},
		{"space/space_root", true},
		{"space_root", true},
	};
	CLEANUP(buf_done) struct buf buf = {.max = POINT_FILE_SIZE_MAX};
	int r = -ENOENT;
	size_t i = 0;

	if (dir->point.time_ns && !dir->has_list) {
		*ret = dir->point.root;
		return ret->seq ? 0 : reterr_set(err, -ENOENT, "the store had no root");
	}
	while (r == -ENOENT && i < ARRAY_SIZE(files)) {
		const char *path = files[i++].name;
		if (dir->of_mount && !strchr(path, '/'))
			continue;
		r = io_read_file(dir->top, path, &buf);
		if (r == 0 && i == 1 && dir->of_mount && prefers_space_root(dir, buf_slice(&buf)))
			buf.size = 0;
		/* What `cat MNT/roots/current >` leaves of a store that has no root yet. */
		if (r == 0 && buf.size == 0 && !dir->made)
			r = -ENOENT;
	}
	if (r == -ENOENT)
		return reterr_set(err, r, "it holds no root: roots/current is missing");
	const char *name = files[i - 1].name;
	if (r < 0)
		return reterr_set(err, r, "%s: %s", name, strerror(-r));
	const struct slice text = buf_slice(&buf);
	r = root_parse(text, ret);
	if (r == -ENOENT)
		return reterr_set(err, r, "the store had no root");
	if (r == 0)
		r = read_payload(text, files[i - 1].published, ret);
	return r < 0 ? reterr_set(err, -EBADMSG,
				  "%s: invalid root: expected {\"transaction_id\": UUID, "
				  "\"offset\": N}",
				  name)
		     : 0;
}

int backup_dir_commit(struct backup_dir *dir, const struct point_file *point,
		      const struct backup_origin *origin, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	struct json_writer w = {.out = &text, .style = JSON_LINE};
	char time[UTC_TEXT_SIZE], lineage[LINEAGE_TEXT_SIZE], bookmark[DECIMAL_SIZE];

	json_open(&w, JSON_MAP);
	point_file_members(&w, point);
	json_name_string(&w, "point_time", utc_format(point->time_ns, time));
	json_name_uuid(&w, "store", &origin->store);
	json_name_string(&w, "lineage", lineage_format(&origin->lineage, lineage));
	(void)snprintf(bookmark, sizeof(bookmark), "%" PRIu64, origin->bookmark);
	json_name_string(&w, "bookmark", bookmark);
	if (dir->encrypted)
		json_name_bool(&w, "encrypted", true);
	json_line_end(&w);
	int r = w.error;
	if (r == 0 && dir->encrypted)
		r = replace(dir, ENCRYPTED, slice_of_text(""), err);
	/* A crash between the two leaves two whole points, since no segment is deleted yet. */
	if (r == 0)
		r = replace(dir, SPARE, buf_slice(&text), err);
	if (r == 0)
		r = replace(dir, CURRENT, buf_slice(&text), err);
	if (r == 0)
		r = write_store(dir, &origin->store, err);
	return r < 0 ? r : parse_record(dir, buf_slice(&text));
}

/* ---- Recovery points ------------------------------------------------------------------------ */

int backup_dir_points(const struct backup_dir *dir, uint64_t at_ns, uint64_t *ret_oldest_ns,
		      uint64_t *ret_newest_ns, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	uint64_t time_ns;

	*ret_oldest_ns = dir->time_ns;
	*ret_newest_ns = dir->time_ns <= at_ns ? dir->time_ns : 0;
	if (dir->made || dir->has_list)
		return 0;
	int r = dir_iter_open(dir->segments, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (!point_file_parse_name(it.name, &time_ns))
			continue;
		if (*ret_oldest_ns == 0 || time_ns < *ret_oldest_ns)
			*ret_oldest_ns = time_ns;
		if (time_ns <= at_ns && time_ns > *ret_newest_ns)
			*ret_newest_ns = time_ns;
	}
	return r < 0 ? reterr_set(err, r, "cannot list its segments: %s", strerror(-r)) : 0;
}

int backup_dir_choose_point(struct backup_dir *dir, uint64_t at_ns, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	char name[POINT_FILE_NAME_SIZE], time[UTC_TEXT_SIZE];
	uint64_t oldest_ns, time_ns;

	int r = backup_dir_points(dir, at_ns ? at_ns : UINT64_MAX, &oldest_ns, &time_ns, err);
	if (r < 0)
		return r;
	if (at_ns && oldest_ns == 0)
		return reterr_set(err, -ERANGE, "it records no time: restore it without --at");
	if (at_ns && time_ns == 0)
		return reterr_set(err, -ERANGE, "the earliest time that can be restored is %s",
				  utc_format(oldest_ns, time));
	if (time_ns == 0 || dir->has_list)
		return 0;
	r = io_read_file(dir->segments, point_file_name(time_ns, name), &text);
	if (r == 0)
		r = parse_point(dir, buf_slice(&text), time_ns);
	if (r == -EINVAL || backup_dir_is_damage(r))
		return reterr_set(err, -EBADMSG, "%s is %s", name,
				  r == -EINVAL ? "truncated or corrupt" : "unreadable");
	return r < 0 ? failed(name, r, err) : 0;
}

const struct point_segment *backup_dir_find(const struct backup_dir *dir,
					    const struct uuid *segment)
{
	return point_file_find(&dir->point, segment);
}
