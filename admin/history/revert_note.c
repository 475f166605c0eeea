/*
 * The note of a revert is an extended attribute of its staging directory. That lies in the directory
 * that all of its paths share, so it is below a path of any overlapping revert, or beside a parent.
 *
 * Each field ends in a NUL: the time, the name under which it saves the present, the time and the
 * snapshot of the state that it brings back, and the paths.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "admin/history/revert_internal.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"

constexpr char NOTE_XATTR[] = "user.protofs-revert";
/* A killed revert leaves its note in all later states, which are none of its doing. */
constexpr int64_t NOTE_AGE_MAX_NS = 60000000000;

void revert_note_done(struct revert_note *note)
{
	moment_done(&note->source);
	inventory_done(&note->paths);
	*note = (struct revert_note){};
}

bool revert_paths_contain(const struct inventory *paths, const char *path)
{
	char prefix[PATH_MAX];

	(void)snprintf(prefix, sizeof(prefix), "%s", path);
	while (!inventory_find(paths, prefix)) {
		if (!*prefix)
			return false;
		prefix[inventory_parent_length(prefix)] = '\0';
	}
	return inventory_is_within(path, prefix);
}

/* ---- The format ------------------------------------------------------------------------------ */

[[nodiscard]] static int put_field(struct buf *text, const char *field)
{
	return buf_append(text, field, strlen(field) + 1);
}

int revert_note_write(const struct revert *revert, const struct stage *stage, const char *directory)
{
	CLEANUP(buf_done) struct buf text = {.max = XATTR_SIZE_MAX};

	int r = buf_printf(&text, "%" PRIu64 "%c%s%c%" PRId64 "%c%s%c", clock_wall_ns(), 0,
			   revert->saved_as, 0, revert->past.time_ns, 0, revert->past.snapshot, 0);
	if (r < 0)
		return r;
	const size_t header = text.size;
	for (size_t i = 0; r == 0 && i < revert->subject->count; i++)
		r = put_field(&text, revert->subject->paths[i].path);
	if (r < 0) { /* too many paths: their directory stands for them */
		text.size = header;
		r = put_field(&text, directory);
	}
	return r == 0 && fsetxattr(stage->fd, NOTE_XATTR, text.data, text.size, 0) < 0 ? -errno : r;
}

/* Returns 1 if the directory PATH has a note that this user can read. */
[[nodiscard]] static int read_note(const char *path, struct revert_note *ret)
{
	enum { TIME, SAVED_AS, SOURCE_TIME, SOURCE_SNAPSHOT, FIELDS };
	char text[XATTR_SIZE_MAX];
	const char *fields[FIELDS], *at = text;
	uint64_t time_ns, source_ns;
	size_t count = 0;
	int r = 0;

	const ssize_t size = lgetxattr(path, NOTE_XATTR, text, sizeof(text));
	if (size <= 0 || text[size - 1])
		return 0;
	for (; r == 0 && at < text + size; at += strlen(at) + 1) {
		if (count < FIELDS)
			fields[count++] = at;
		else
			r = inventory_add(&ret->paths, (struct inventory_entry){}, at);
	}
	if (r < 0 || count < FIELDS || decimal_parse(fields[TIME], &time_ns) < 0 ||
	    decimal_parse(fields[SOURCE_TIME], &source_ns) < 0 ||
	    strchr(fields[SOURCE_SNAPSHOT], '/'))
		return r;
	inventory_sort(&ret->paths);
	ret->time_ns = (int64_t)time_ns;
	(void)snprintf(ret->saved_as, sizeof(ret->saved_as), "%s", fields[SAVED_AS]);
	ret->source.source = *fields[SOURCE_SNAPSHOT] ? MOMENT_SNAPSHOT : MOMENT_BUCKET;
	ret->source.time_ns = (int64_t)source_ns;
	(void)snprintf(ret->source.snapshot, sizeof(ret->source.snapshot), "%s",
		       fields[SOURCE_SNAPSHOT]);
	return 1;
}

/* ---- Finding a note -------------------------------------------------------------------------- */

static bool overlaps(const struct subject *subject, const struct inventory *paths)
{
	for (size_t i = 0; i < paths->count; i++)
		if (subject_find(subject, paths->entries[i].path))
			return true;
	for (size_t i = 0; i < subject->count; i++)
		if (revert_paths_contain(paths, subject->paths[i].path))
			return true;
	return false;
}

/* Adds the staging directories in DIRECTORY. One that is absent or closed has none. */
[[nodiscard]] static int list_stages(const struct subject *subject, const struct moment *snapshot,
				     const char *directory, struct inventory *stages)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char path[PATH_MAX];

	int r = dir_iter_open(AT_FDCWD, moment_path(subject, snapshot, directory, path), &it);
	if (r == -ENOENT || r == -ENOTDIR || r == -EACCES)
		return 0;
	while (dir_iter_next(&it, &r))
		if (stage_is_name(it.name) && snprintf(path, sizeof(path), "%s%s%s", directory,
						       *directory ? "/" : "", it.name) < PATH_MAX)
			r = inventory_add(stages, (struct inventory_entry){}, path);
	return r;
}

[[nodiscard]] static int list_stages_above(const struct subject *subject,
					   const struct moment *snapshot, struct inventory *stages)
{
	char directory[PATH_MAX];
	int r = 0;

	for (size_t i = 0; r == 0 && i < subject->count; i++) {
		const char *path = subject->paths[i].path;
		(void)snprintf(directory, sizeof(directory), "%s",
			       inventory_is_record(path) ? "." : path);
		while (r == 0 && *directory) {
			directory[inventory_parent_length(directory)] = '\0';
			const bool is_listed =
				i > 0 &&
				(!*directory ||
				 inventory_is_within(subject->paths[i - 1].path, directory));
			if (!is_listed)
				r = list_stages(subject, snapshot, directory, stages);
		}
	}
	return r;
}

/* Whether the recovery point STATE has the staging directory PATH. */
static bool point_has(const struct subject *subject, const struct moment *state, const char *path)
{
	CLEANUP(export_source_close) struct export_source source = {};
	struct export_node node;

	return moment_open_point(subject, state->time_ns, &source, &(struct reterr){}) == 0 &&
	       moment_find_node(&source, path, &node) == 0;
}

/* The notes are read in SNAPSHOT, which is STATE or the last snapshot before it. */
[[nodiscard]] static int find_in(const struct subject *subject, struct moment *snapshot,
				 const struct moment *state, struct revert_note *ret)
{
	CLEANUP(inventory_done) struct inventory stages = {};
	char path[PATH_MAX];

	int r = moment_read(subject, snapshot, MOMENT_WHOLE);
	if (r == 0)
		r = inventory_add_all(&stages, &snapshot->stages);
	if (r == 0)
		r = list_stages_above(subject, snapshot, &stages);
	for (size_t i = 0; r == 0 && i < stages.count; i++) {
		const char *stage = stages.entries[i].path;
		r = read_note(moment_path(subject, snapshot, stage, path), ret);
		if (r > 0)
			r = overlaps(subject, &ret->paths) &&
			    (strcmp(state->snapshot, ret->saved_as) == 0 ||
			     state->time_ns - ret->time_ns < NOTE_AGE_MAX_NS) &&
			    (state == snapshot || point_has(subject, state, stage));
		if (r <= 0)
			revert_note_done(ret);
	}
	return r;
}

int revert_note_find(struct revert *revert, const struct timeline *timeline, struct moment *state,
		     struct revert_note *ret)
{
	CLEANUP(moment_done) struct moment before = {};

	if (state->source == MOMENT_SNAPSHOT)
		return find_in(revert->subject, state, state, ret);
	const struct moment *last = timeline_snapshot_at(timeline, state->time_ns);
	if (!last || state->time_ns - last->time_ns >= NOTE_AGE_MAX_NS)
		return 0;
	int r = moment_copy(&before, last);
	if (r == 0)
		r = find_in(revert->subject, &before, state, ret);
	return r == -ESTALE || r == -EACCES ? 0 : r;
}
