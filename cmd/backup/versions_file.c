/*
 * The walk of the saved states drives the list, and the journal's versions are inserted by their times. A
 * version that both have is listed once, with the saved state as its source, since that is kept longer.
 */
#include "cmd/backup/versions_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/fd.h"
#include "base/text/text_size.h"
#include "base/text/utc.h"
#include "cmd/common/at_args.h"
#include "cmd/undo/show.h"

constexpr int DIFFERENCES_SIZE = 96;
constexpr int SOURCE_WIDTH = 34; /* fits the name of an undo snapshot */

void versions_file_done(struct versions_file *file)
{
	versions_text_done(&file->shown);
	past_done(&file->past);
	undo_files_done(&file->files);
	commands_done(&file->commands);
	changes_done(&file->changes);
}

int versions_file_open(struct versions_file *file, const struct moment *present)
{
	const char *path = file->subject->paths->path;
	const struct inventory_entry *now = inventory_find(&present->files, path);
	const struct stat st = {.st_ino = now ? now->attr.inode : 0};

	file->changes.target = file->subject->target;
	file->has_journal = changes_are_available(&file->changes) &&
			    undo_files_open(&file->files, file->subject) == 0;
	if (!file->has_journal || (now && S_ISDIR(now->attr.mode)))
		return 0;
	int r = changes_load_since(&file->changes, (int64_t)file->options->since_ns, file->err);
	if (r == 0)
		r = commands_group(&file->changes, &file->commands);
	if (r == 0)
		r = past_list(&file->changes, path, now ? &st : nullptr, &file->past);
	for (size_t i = 1; r == 0 && !now && i < file->past.count; i++)
		r = file->past.items[i].exists ? (int)(file->past.items[i].ended->mode & S_IFMT)
					       : 0;
	return r;
}

/* ---- A line ---------------------------------------------------------------------------------- */

static const struct {
	enum difference difference;
	const char *name;
} differences[] = {
	{DIFFERS_IN_TYPE, "type"},     {DIFFERS_IN_CONTENTS, "contents"},
	{DIFFERS_IN_MTIME, "mtime"},   {DIFFERS_IN_MODE, "mode"},
	{DIFFERS_IN_OWNER, "owner"},   {DIFFERS_IN_LINKS, "links"},
	{DIFFERS_IN_XATTRS, "xattrs"},
};

/* Returns RET: the differences FOUND, with the values of FILE. */
static const char *describe(unsigned found, const struct version_attr *file,
			    char ret[static DIFFERENCES_SIZE])
{
	char *end = ret;

	if (found & DIFFERS_IN_CONTENTS)
		found &= ~(unsigned)DIFFERS_IN_MTIME; /* which has a column */
	(void)snprintf(ret, DIFFERENCES_SIZE, "-");
	for (size_t i = 0; i < ARRAY_SIZE(differences); i++) {
		const enum difference difference = differences[i].difference;
		char value[32] = "";
		if (!(found & difference))
			continue;
		if (difference == DIFFERS_IN_MODE)
			(void)snprintf(value, sizeof(value), " %04o", file->mode & ALLPERMS);
		else if (difference == DIFFERS_IN_OWNER)
			(void)snprintf(value, sizeof(value), " %u:%u", file->uid, file->gid);
		end += snprintf(end, (size_t)(ret + DIFFERENCES_SIZE - end), "%s%s%s",
				end > ret ? ", " : "", differences[i].name, value);
	}
	return ret;
}

static const struct change *maker_of(const struct versions_row *row)
{
	return row->version ? row->version->made : nullptr;
}

static uint64_t mtime_of(const struct versions_row *row)
{
	return row->exists && row->attr.mtime_ns > 0 ? (uint64_t)row->attr.mtime_ns : 0;
}

static void print_row_as_json(struct print *print, const struct versions_row *row, unsigned found)
{
	struct json_writer w = print_next(print);

	versions_print_state(&w, &row->state);
	json_name_bool(&w, "deleted", !row->exists);
	at_json(&w, "modified", mtime_of(row));
	json_name_uint(&w, "size", row->attr.size);
	json_key(&w, "differs");
	json_open(&w, JSON_ARRAY);
	for (size_t i = 0; i < ARRAY_SIZE(differences); i++)
		if (found & differences[i].difference)
			(void)json_string(&w, slice_of_text(differences[i].name), false);
	json_close(&w, JSON_ARRAY);
	if (maker_of(row))
		show_step_as_json(&w, maker_of(row)->step);
	json_close(&w, JSON_MAP);
}

static void print_heading(const struct versions_file *file)
{
	if (file->to_terminal)
		(void)printf("%-19s  %10s  %-12s  %-23s  ", "MODIFIED", "SIZE", "DIFFERS IN",
			     "SAVED");
	else
		(void)printf("%-20s  %10s  %-30s  ", "MODIFIED", "SIZE", "SAVED");
	if (file->past.count > 0 && file->past.items->made)
		(void)printf("%-*s  MADE BY\n", SOURCE_WIDTH, "SOURCE");
	else
		(void)puts("SOURCE");
}

/* FOUND has its differences from the version that was printed before it. */
static void print_row(const struct versions_file *file, const struct versions_row *row,
		      unsigned found)
{
	char time[TIME_SPEC_SIZE] = "deleted", size[TEXT_SIZE_LENGTH] = "-";
	char text[DIFFERENCES_SIZE], by[4 * SHOWN_TEXT_SIZE];

	if (file->print->json) {
		print_row_as_json(file->print, row, found);
		return;
	}
	if (!file->print->any)
		print_heading(file);
	file->print->any = true;
	const char *amount = !row->exists              ? size
			     : S_ISDIR(row->attr.mode) ? "directory"
						       : text_size(row->attr.size, size);
	if (file->to_terminal)
		(void)printf("%-19s  %10s  %-12s  ",
			     row->exists ? time_spec_format(mtime_of(row), 0, time) : time, amount,
			     row->exists ? describe(found, &row->attr, text) : "-");
	else if (row->exists)
		(void)printf("%.19sZ  %10s  ", utc_format(mtime_of(row), time), amount);
	else
		(void)printf("%-20s  %10s  ", time, amount);
	const int width = versions_print_state(nullptr, &row->state);
	if (maker_of(row))
		(void)printf("%*s  %s", width < SOURCE_WIDTH ? SOURCE_WIDTH - width : 0, "",
			     show_change(maker_of(row), by));
	(void)putchar('\n');
}

/* ---- Contents -------------------------------------------------------------------------------- */

/* SAVED is nullptr for a version of the journal. */
[[nodiscard]] static int read_contents(const struct versions_file *file,
				       const struct versions_row *row, struct moment *saved,
				       struct buf *bytes)
{
	CLEANUP(comparison_done)
	struct comparison comparison = {
		.subject = file->subject, .to = saved, .download_err = &(struct reterr){}};
	size_t size = (size_t)row->attr.size;

	int r = buf_reserve(bytes, size);
	if (r < 0)
		return r;
	if (saved) {
		r = comparison_peek(&comparison, saved, file->subject->paths->path, bytes->data,
				    size);
		bytes->size = r < 0 ? 0 : (size_t)r;
		return r;
	}
	CLEANUP(fd_close) int fd = past_open(&file->files, row->version->ended, &(uint64_t){});
	return fd < 0 ? fd : fd_read_at(fd, bytes->data, size, 0, &bytes->size);
}

/* Prints how the last line with a file differs from ROW. */
[[nodiscard]] static int print_diff(struct versions_file *file, const struct versions_row *row,
				    struct moment *saved)
{
	struct versions_text text = {.bytes.max = VERSIONS_TEXT_MAX, .label = "present"};

	if (row->state.source != MOMENT_PRESENT)
		(void)utc_format((uint64_t)row->state.time_ns, text.label);
	if (!S_ISREG(row->attr.mode))
		text.problem = "is no regular file";
	else if (row->attr.size > VERSIONS_TEXT_MAX)
		text.problem = "has more than 16 MiB";
	else if (read_contents(file, row, saved, &text.bytes) < 0)
		text.problem = "cannot be read";
	const int r = file->last.exists ? versions_diff(&text, &file->shown) : 0;
	versions_text_done(&file->shown);
	file->shown = text;
	return r == -ENOENT ? reterr_set(file->err, r, "--diff needs the program diff") : r;
}

/* ---- Merging --------------------------------------------------------------------------------- */

/* How ROW differs from the last line, as far as their attributes and the journal tell. */
static unsigned differences_from_last(const struct versions_file *file,
				      const struct versions_row *row)
{
	struct version_attr older = row->attr, newer = file->last.attr;

	if (!file->last.exists || file->is_deleted)
		return 0;
	older.links = newer.links = 0;
	if (inventory_is_record(file->subject->paths->path))
		older.uid = older.gid = newer.uid = newer.gid = 0;
	const unsigned found = equality_compare_attrs(&older, &newer);
	if (row->version)
		return found |
		       (row->version->differences & (DIFFERS_IN_CONTENTS | DIFFERS_IN_XATTRS));
	return found & DIFFERS_IN_MTIME ? found | DIFFERS_IN_CONTENTS : found;
}

[[nodiscard]] static int print_file(struct versions_file *file, const struct versions_row *row,
				    struct moment *saved, unsigned found)
{
	const int r = file->options->diff ? print_diff(file, row, saved) : 0;

	if (r < 0)
		return r;
	if (file->is_deleted)
		print_row(file, &file->deleted, 0);
	print_row(file, row, found);
	file->is_deleted = false;
	file->last = *row;
	return 0;
}

static void note_deleted(struct versions_file *file, const struct versions_row *row)
{
	const struct past_version *known = file->is_deleted ? file->deleted.version : nullptr;

	if (!file->is_deleted || row->state.source != MOMENT_JOURNAL)
		file->deleted = *row;
	file->deleted.version = row->version ? row->version : known;
	file->is_deleted = true;
}

/* A version that is not kept has no line. */
[[nodiscard]] static int print_next_of_journal(struct versions_file *file)
{
	const struct past_version *version = &file->past.items[file->next++];
	struct versions_row row = {.exists = version->exists, .version = version};

	if (!version->ended || version->ended->time_ns <= (int64_t)file->options->since_ns)
		return 0;
	row.state = (struct moment){.source = MOMENT_JOURNAL,
				    .time_ns = past_time(version),
				    .next_ns = version->ended->time_ns};
	if (!version->exists)
		note_deleted(file, &row);
	if (!version->exists || past_stat(&file->files, version->ended, &row.attr) < 0)
		return 0;
	file->listed++;
	return print_file(file, &row, nullptr, differences_from_last(file, &row));
}

/* Whether the next version of the journal, which began before the state of ROW, is the one in it. */
static bool is_next_in(const struct versions_file *file, const struct versions_row *row)
{
	const struct past_version *version = &file->past.items[file->next];
	struct version_attr attr = {};

	if (version->exists != row->exists ||
	    (version->ended && version->ended->time_ns < row->state.time_ns))
		return false;
	return !version->ended || !row->exists ||
	       past_stat(&file->files, version->ended, &attr) < 0 ||
	       (attr.size == row->attr.size && attr.mtime_ns == row->attr.mtime_ns);
}

/* Prints the journal's versions that are newer than STATE, and describes that. */
[[nodiscard]] static int reach(struct versions_file *file, const struct moment *state,
			       struct versions_row *ret)
{
	const bool is_present = state->source == MOMENT_PRESENT;
	int r = 0;

	*ret = (struct versions_row){.state = *state, .exists = state->files.count > 0};
	ret->state.files = ret->state.stages = (struct inventory){};
	if (ret->exists)
		ret->attr = state->files.entries->attr;
	while (r == 0 && file->next < file->past.count) {
		const struct past_version *version = &file->past.items[file->next];
		const bool is_newer = !is_present && version->made &&
				      version->made->time_ns > state->time_ns;
		if (!is_newer && is_next_in(file, ret)) {
			ret->version = &file->past.items[file->next++];
			/* The time that is shown must not be rounded up beyond the version's end. */
			if (version->ended &&
			    (state->next_ns == 0 || version->ended->time_ns < state->next_ns))
				ret->state.next_ns = version->ended->time_ns;
			break;
		}
		if (version->ended && version->ended->time_ns < state->time_ns)
			break;
		r = print_next_of_journal(file);
	}
	return r;
}

int versions_file_print(struct versions_file *file, struct moment *older, struct moment *newer)
{
	struct comparison comparison = {.subject = file->subject, .from = older, .to = newer};
	const size_t listed = file->listed;
	struct versions_row row;
	int r = 0;

	if (newer && newer->files.count == 0) {
		r = reach(file, newer, &row);
		note_deleted(file, &row);
	}
	if (r == 0)
		r = reach(file, older, &row);
	if (r == 0 && !row.exists)
		note_deleted(file, &row);
	if (r < 0 || !row.exists)
		return r;
	r = newer && !file->is_deleted && file->listed == listed
		    ? comparison_of_entries(&comparison, older->files.entries, newer->files.entries)
		    : (int)differences_from_last(file, &row);
	return r < 0 ? r : print_file(file, &row, older, (unsigned)r);
}

int versions_file_finish(struct versions_file *file)
{
	int r = 0;

	while (r == 0 && file->next < file->past.count)
		r = print_next_of_journal(file);
	return r;
}
