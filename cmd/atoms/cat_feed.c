/*
 * A printed cursor promises that the lines up to it describe exactly the state of that cursor.
 *
 * The first pass lists records that may be changing. It is therefore followed by the changes of its own
 * duration, without their cursors, and only then by the first cursor.
 */
#include "cmd/atoms/cat_feed.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "cmd/atoms/cursor.h"
#include "cmd/common/print.h"
#include "fs/atoms/in.h"
#include "fs/call/changes.h"
#include "process/exit_code.h"
#include "process/log.h"

constexpr int WAIT_MS = 2000;         /* of one call */
constexpr int ROLE_CHANGE_MS = 60000; /* how long interrupted calls are repeated */
constexpr int RETRY_MS = 100;
constexpr int POLL_MS = 500;

struct reader {
	struct target *target;
	const char *directory; /* of the wanted records; nullptr for all */
	struct record_printer printer;
	struct tree_cursor at;
	struct tree_cursor ahead; /* a later state that the history must have too; see cursor.h */
	uint64_t printed;         /* the number of the last cursor in the output */
	bool is_exact;            /* the output describes the state AT */
	bool told_freed, told_behind;
	struct buf output; /* of the last call */
	struct reterr err;
};

/* ---- Printing -------------------------------------------------------------------------------- */

/* Makes the output end with the present cursor, and passes it on. */
[[nodiscard]] static int flush_output(struct reader *reader)
{
	char text[CURSOR_TEXT_SIZE];

	if (reader->is_exact && reader->printed != reader->at.number) {
		struct json_writer w = json_line_begin(stdout);
		json_name_string(&w, "cursor", cursor_format(reader->at, text));
		json_line_end(&w);
		reader->printed = reader->at.number;
	}
	return fflush(stdout) == 0 ? 0
				   : reterr_set(&reader->err, -EIO, "cannot write the output: %s",
						strerror(errno));
}

/* Such as the name under which `revert` prepares a record. */
static bool is_reserved(const char *path)
{
	return slice_starts_with(slice_of_text(path), ATOMS_IN_TRANSIENT) ||
	       strstr(path, "/" ATOMS_IN_TRANSIENT);
}

static bool is_wanted(const struct reader *reader, const char *path)
{
	const size_t length = reader->directory ? strlen(reader->directory) : 0;

	return !is_reserved(path) &&
	       (length == 0 || (strncmp(path, reader->directory, length) == 0 &&
				(!path[length] || path[length] == '/')));
}

static int print_listed(void *arg, const struct records_item *item)
{
	struct reader *reader = arg;

	return is_reserved(item->name)
		       ? 0
		       : record_print(&reader->printer, item, nullptr, &reader->err);
}

[[nodiscard]] static int print_change(struct reader *reader, const struct call_change *change,
				      const char *path, struct slice payload)
{
	const enum change_kind kind = change->kind;
	const struct records_item item = {
		.name = path,
		.directory = kind == CHANGE_DIRECTORY || kind == CHANGE_DIRECTORY_DELETION,
		.deleted = kind == CHANGE_DELETION || kind == CHANGE_DIRECTORY_DELETION,
		.payload = payload,
		.pointer = change->pointer,
		.format = change->format,
		.problem = kind == CHANGE_LOST        ? RECORDS_LOST
			   : kind == CHANGE_TOO_LARGE ? RECORDS_TOO_LARGE
						      : nullptr};
	const uint64_t lines = reader->printer.printed;
	char text[CURSOR_TEXT_SIZE];

	reader->at = change->cursor;
	if (!is_wanted(reader, path))
		return 0;
	if (kind == CHANGE_FREED) {
		if (!reader->told_freed)
			log_warning(
				"a replaced version of '%s' is missing. Such versions are left out; their later changes follow",
				path);
		reader->told_freed = true;
		return 0;
	}
	const int r = record_print(&reader->printer, &item,
				   reader->is_exact ? cursor_format(reader->at, text) : nullptr,
				   &reader->err);
	if (reader->is_exact && reader->printer.printed > lines)
		reader->printed = reader->at.number;
	return r;
}

[[nodiscard]] static int print_changes(struct reader *reader)
{
	struct slice rest = buf_slice(&reader->output), header, path, payload;
	struct call_change change;
	int r = 0;

	while (r == 0 && rest.size > 0) {
		r = slice_take(&rest, sizeof(change), &header);
		if (r == 0) {
			memcpy(&change, header.data, sizeof(change));
			r = slice_take(&rest, (size_t)change.path_size + 1, &path);
		}
		if (r < 0 || slice_take(&rest, change.payload_size, &payload) < 0 ||
		    path.data[change.path_size] != '\0' || change.kind >= CHANGE_KINDS)
			return reterr_set(&reader->err, -EPROTO,
					  "its daemon is another version: mount the store again");
		r = print_change(reader, &change, (const char *)path.data, payload);
	}
	return r;
}

/* ---- Reading --------------------------------------------------------------------------------- */

[[nodiscard]] static int ask(struct reader *reader, struct call_changes *params)
{
	const uint64_t deadline_ms = clock_now_ms() + ROLE_CHANGE_MS;

	for (;; clock_sleep_ms(RETRY_MS)) {
		reader->err = (struct reterr){};
		buf_clear(&reader->output);
		const int r =
			target_call(reader->target,
				    &(struct call){CALL_CHANGES, .params = params,
						   .output = &reader->output, .err = &reader->err});
		if ((r != -ECANCELED && r != -ESTALE && r != -EROFS) ||
		    clock_now_ms() >= deadline_ms)
			return r;
	}
}

/* Prints the changes up to the number LAST; if that is 0, up to the present. */
[[nodiscard]] static int catch_up(struct reader *reader, uint64_t last)
{
	int r;

	do {
		struct call_changes params = {.after = reader->at, .last = last};
		r = ask(reader, &params);
		if (r == 0)
			r = print_changes(reader);
		last = last ? last : params.newest.number;
	} while (r == 0 && reader->at.number < last && reader->output.size > 0);
	return r == 0 && reader->at.number != last ? -EIDRM : r;
}

[[nodiscard]] static int begin(struct reader *reader, bool lists)
{
	struct call_changes before = {}, after = {};
	struct records *records = nullptr;

	int r = ask(reader, &before);
	reader->at = before.newest;
	if (r < 0 || !lists)
		return r;
	r = records_open(reader->target, &reader->err, &records);
	if (r == 0)
		r = records_each(records, reader->directory, print_listed, reader);
	records_close(&records);
	if (r == 0)
		log_warning("'%s' has no directory of records '%s' so far", reader->target->path,
			    reader->directory);
	if (r >= 0)
		r = ask(reader, &after);
	if (r == 0)
		r = catch_up(reader, after.newest.number);
	/* The list may have shown a change that a failover has undone since. */
	return r == 0 && (after.epoch != before.epoch ||
			  reader->at.checksum != after.newest.checksum)
		       ? -EIDRM
		       : r;
}

static void warn_behind(struct reader *reader)
{
	if (!reader->told_behind)
		log_warning("'%s' has not received the changes up to the cursor; waiting for them",
			    reader->target->path);
	reader->told_behind = true;
}

[[nodiscard]] static int check_ahead(struct reader *reader, bool follow)
{
	for (;; clock_sleep_ms(POLL_MS)) {
		struct call_changes params = {.after = reader->ahead, .last = reader->ahead.number};
		const int r = ask(reader, &params);
		if (r != -EAGAIN || !follow || print_output_is_closed())
			return r;
		warn_behind(reader);
	}
}

/* HAS_SEEN: this mount has had the state of the cursor, and so cannot merely be behind it. */
[[nodiscard]] static int follow_changes(struct reader *reader, bool has_seen)
{
	int r = flush_output(reader);

	while (r == 0 && !print_output_is_closed()) {
		struct call_changes params = {.after = reader->at, .wait_ms = WAIT_MS};
		r = ask(reader, &params);
		if (r == -EAGAIN && !has_seen) {
			warn_behind(reader);
			r = 0;
			continue;
		}
		has_seen = true;
		if (r == 0)
			r = print_changes(reader);
		if (r == 0)
			r = flush_output(reader);
	}
	return r == -EAGAIN ? -EIDRM : r;
}

/* ---- The command ----------------------------------------------------------------------------- */

/* Words the error R, and returns whether it refuses the cursor. */
static bool explain(struct reader *reader, int r)
{
	const bool has_cursor = reader->at.number != 0;

	if (r == -ENODATA)
		(void)reterr_set(
			&reader->err, r,
			"it keeps no changes: set changes_keep with `protofs config set`, for example to 7d%s",
			has_cursor ? ", and start again without --after"
				   : ". If `init` has set it, mount the store once");
	return cursor_explain(r, "without --after", &reader->err) || (r == -ENODATA && has_cursor);
}

[[nodiscard]] static int read_feed(struct reader *reader, bool lists, bool follow)
{
	const bool resumes = reader->at.number != 0, is_mounted = reader->target->ops->mounted;

	if (is_mounted && *target_mount_of(reader->target)->snapshot)
		return reterr_set(&reader->err, -EINVAL,
				  "a snapshot never changes: leave out --follow and --after");
	if (follow && !is_mounted)
		return reterr_set(&reader->err, -EINVAL,
				  "--follow needs a mount: mount the store, or use --after alone");
	int r = !resumes               ? begin(reader, lists)
		: reader->ahead.number ? check_ahead(reader, follow)
				       : 0;
	reader->is_exact = r == 0;
	if (r == 0 && follow) {
		reader->printed = resumes ? reader->at.number : 0;
		return follow_changes(reader, !resumes);
	}
	if (r == 0 && resumes)
		r = catch_up(reader, 0);
	return r < 0 ? r : flush_output(reader);
}

int cat_feed(const char *path, const char *directory, const char *after, bool follow,
	     enum record_style style)
{
	struct reader reader = {.directory = directory,
				.printer = {.style = style, .prints_errors = true},
				.output.max = 2 * RENDER_PAYLOAD_MAX};
	const struct slice given = utf8_strip(slice_of_text(after ? after : "start"));
	const bool lists = slice_is_text(given, "start");
	const bool resumes = !lists && !slice_is_text(given, "now");
	struct cursor_range range = {};

	if (resumes && cursor_range_parse(given, &range) < 0) {
		log_error(
			"'%s' is not a cursor: pass the last \"cursor\" that this command printed, `start` or `now`",
			after);
		return EXIT_CODE_USAGE;
	}
	if (resumes && range.saved.number == 0) {
		log_error(
			"the mirror's first pass did not finish: empty the mirror, delete the file of its cursor, and start again");
		return EXIT_CODE_CURSOR;
	}
	reader.at = range.saved;
	reader.ahead = range.ahead;
	int code = target_snapshot_open_for(path, &reader.target);
	if (code != EXIT_CODE_DONE)
		return code;
	const int r = read_feed(&reader, lists, follow);
	const bool is_refused = explain(&reader, r);
	record_printer_done(&reader.printer);
	buf_done(&reader.output);
	code = target_end(reader.target, r, "print the changes of", &reader.err);
	return is_refused ? EXIT_CODE_CURSOR : reader.printer.skipped > 0 ? EXIT_CODE_FAILED : code;
}
