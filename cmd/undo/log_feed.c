/*
 * A line says that its path must be read again, and a directory with all that is in it. A cursor promises
 * that a reader who has done so has every change up to it.
 *
 * An entry stands for the changes of a second, so it gets its cursor only once it is *settled*. A follower
 * or a replica learns that only from a later entry. Until then it prints the entry without a cursor, and
 * again whenever its path may have changed.
 */
#include "cmd/undo/log_feed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "admin/undo/files.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/text/utf8.h"
#include "cmd/atoms/cursor.h"
#include "cmd/common/at_args.h"
#include "cmd/common/print.h"
#include "cmd/undo/show.h"
#include "process/exit_code.h"
#include "process/log.h"

constexpr int POLL_MS = 200;
constexpr int SETTLE_MS = 1300;       /* by when the writer has settled an entry */
constexpr int ROLE_CHANGE_MS = 60000; /* how long interrupted calls are repeated */

/* An entry that is not settled. */
struct pending {
	struct hash_link link;
	struct tree_cursor cursor;
	uint64_t seen_ms;
	uint64_t stamp; /* of its path when it was printed; 0 before that */
};

struct reader {
	const struct subject *subject;
	bool json;
	struct changes page;
	struct undo_files files;
	struct tree_cursor at;    /* all entries up to it are settled, and printed */
	struct tree_cursor ahead; /* the newest one that is printed */
	uint64_t printed;         /* the number of the last cursor in the output */
	struct hash_table pending;
	struct reterr err;
};

static void reader_done(struct reader *reader)
{
	hash_table_free_all(&reader->pending, offsetof(struct pending, link));
	undo_files_done(&reader->files);
	changes_done(&reader->page);
}

/* ---- Printing -------------------------------------------------------------------------------- */

/* CURSOR may be nullptr. */
static void print_change(const struct reader *reader, const struct change *change,
			 const char *cursor)
{
	static const char *const words[JOURNAL_KINDS] = {
		[JOURNAL_ADDED] = "added",           [JOURNAL_REMOVED] = "deleted",
		[JOURNAL_MOVED_FROM] = "moved_from", [JOURNAL_MOVED_TO] = "moved_to",
		[JOURNAL_WRITTEN] = "changed",       [JOURNAL_ATTRIBUTES] = "attributes",
		[JOURNAL_XATTR] = "attributes"};
	char when[SHOWN_TEXT_SIZE], who[SHOWN_TEXT_SIZE], program[SHOWN_TEXT_SIZE];

	if (!reader->json) {
		(void)printf("%" PRIu64 "  %s  %s  %s  %s ", change->step->number,
			     show_when(change->time_ns, when), show_who(change->step, who),
			     show_programs(change->step, false, program), words[change->kind]);
		show_path(stdout, reader->subject, change->path, S_ISDIR(change->mode));
		(void)putchar('\n');
		return;
	}
	struct json_writer w = json_line_begin(stdout);
	json_name_string(&w, "change", words[change->kind]);
	print_json_name(&w, "path", change->path);
	json_name_bool(&w, "directory", S_ISDIR(change->mode));
	at_json(&w, "time", (uint64_t)change->time_ns);
	show_step_as_json(&w, change->step);
	if (cursor)
		json_name_string(&w, "cursor", cursor);
	json_line_end(&w);
}

/* For `start`: all is new to the reader. */
static void print_everything(const struct reader *reader)
{
	for (size_t i = 0; i < reader->subject->count; i++) {
		if (!reader->json) {
			(void)fputs("all of ", stdout);
			show_path(stdout, reader->subject, reader->subject->paths[i].path, true);
			(void)putchar('\n');
			continue;
		}
		struct json_writer w = json_line_begin(stdout);
		json_name_string(&w, "change", "added");
		print_json_name(&w, "path", reader->subject->paths[i].path);
		json_name_bool(&w, "directory", true);
		json_line_end(&w);
	}
}

/* Makes the output end with the present cursor if WITH_CURSOR, and passes it on. */
[[nodiscard]] static int flush_output(struct reader *reader, bool with_cursor)
{
	char text[CURSOR_TEXT_SIZE];

	if (with_cursor && reader->printed != reader->at.number) {
		(void)cursor_format(reader->at, text);
		(void)printf(reader->json ? "{\"cursor\": \"%s\"}\n" : "cursor %s\n", text);
		reader->printed = reader->at.number;
	}
	return fflush(stdout) == 0 ? 0
				   : reterr_set(&reader->err, -EIO, "cannot write the output: %s",
						strerror(errno));
}

/* ---- Entries --------------------------------------------------------------------------------- */

/* Not 0. It differs if the step of CHANGE may have changed something more there. */
static uint64_t stamp_of(struct reader *reader, const struct change *change)
{
	struct stat st = {};

	if (change->kind == JOURNAL_REMOVED || change->kind == JOURNAL_MOVED_FROM)
		return 1;
	if (S_ISDIR(change->mode))
		return reader->page.last.position << 1 | 1;
	undo_files_forget(&reader->files);
	(void)undo_files_stat(&reader->files, change->path, &st);
	const int64_t facts[] = {st.st_ctim.tv_sec, st.st_ctim.tv_nsec, st.st_size};
	return hash64_of(facts, sizeof(facts)) | 1;
}

static struct pending *find_pending(const struct reader *reader, const struct change *change)
{
	return HASH_ENTRY(
		hash_table_find(&reader->pending, &change->cursor, sizeof(change->cursor)),
		struct pending, link);
}

static void take_settled(struct reader *reader, const struct change *change)
{
	struct pending *pending = find_pending(reader, change);
	char cursor[CURSOR_TEXT_SIZE];

	if (!pending || pending->stamp == 0 || pending->stamp != stamp_of(reader, change)) {
		print_change(reader, change, cursor_format(change->cursor, cursor));
		reader->printed = reader->json ? change->cursor.number : 0;
	}
	if (pending)
		hash_table_remove(&reader->pending, &pending->link);
	free(pending);
}

[[nodiscard]] static int take_unsettled(struct reader *reader, const struct change *change,
					bool is_last)
{
	struct pending *pending = find_pending(reader, change);

	if (!reader->page.last.state.is_copy)
		return 0;
	if (!pending) {
		pending = malloc(sizeof(*pending));
		if (!pending)
			return -ENOMEM;
		*pending = (struct pending){.cursor = change->cursor, .seen_ms = clock_now_ms()};
		hash_table_insert(&reader->pending, &pending->link, &pending->cursor,
				  sizeof(pending->cursor));
	}
	if (!is_last && clock_now_ms() < pending->seen_ms + SETTLE_MS)
		return 0;
	const uint64_t stamp = stamp_of(reader, change);
	if (stamp != pending->stamp)
		print_change(reader, change, nullptr);
	pending->stamp = stamp;
	reader->ahead = change->cursor.number > reader->ahead.number ? change->cursor
								     : reader->ahead;
	return 0;
}

/* ---- Reading --------------------------------------------------------------------------------- */

[[nodiscard]] static int ask(struct reader *reader, uint64_t flags, struct tree_cursor after)
{
	const uint64_t deadline_ms = clock_now_ms() + ROLE_CHANGE_MS;

	for (;; clock_sleep_ms(POLL_MS)) {
		reader->err = (struct reterr){};
		const int r = changes_load_page(
			&reader->page, &(struct call_journal){.flags = flags, .after = after},
			&reader->err);
		if ((r != -ECANCELED && r != -ESTALE && r != -EROFS) ||
		    clock_now_ms() >= deadline_ms)
			return r;
	}
}

/* Reads up to the present. With IS_LAST, no entry waits to be printed. */
[[nodiscard]] static int read_round(struct reader *reader, bool is_last)
{
	const struct call_journal *last = &reader->page.last;
	struct tree_cursor next = reader->at;
	uint64_t end = 0;

	/* A failover may have undone what was printed without a cursor. */
	int r = reader->ahead.number > reader->at.number
			? ask(reader, CALL_JOURNAL_FOLLOWS, reader->ahead)
			: 0;
	while (r == 0 && (end == 0 || next.number < end)) {
		const bool goes_on = next.number == reader->at.number;
		r = ask(reader, CALL_JOURNAL_FOLLOWS, next);
		for (size_t i = 0; r == 0 && i < reader->page.count; i++) {
			const struct change *change = reader->page.items[i];
			if (!summary_concerns(reader->subject, change))
				continue;
			if (goes_on && change->cursor.number <= last->settled.number)
				take_settled(reader, change);
			else
				r = take_unsettled(reader, change, is_last);
		}
		reader->at = r == 0 && goes_on ? last->settled : reader->at;
		end = end ? end : last->state.newest.number;
		end = next.number == last->after.number ? next.number : end;
		next = last->after;
	}
	return r;
}

[[nodiscard]] static int follow_changes(struct reader *reader, bool has_seen)
{
	bool told_behind = false;
	int r = 0;

	for (; r == 0 && !print_output_is_closed(); clock_sleep_ms(POLL_MS)) {
		r = read_round(reader, false);
		if (r == -EAGAIN && !has_seen) {
			if (!told_behind)
				log_warning(
					"the mount has not received the changes up to the cursor; waiting for them");
			told_behind = true;
			r = 0;
			continue;
		}
		has_seen = true;
		if (r == 0)
			r = flush_output(reader, reader->json);
	}
	return r == -EAGAIN ? -EIDRM : r;
}

/* Waits until what was changed before this call is settled, so that it is all in the output. */
[[nodiscard]] static int catch_up(struct reader *reader)
{
	int r = read_round(reader, false);

	if (r == 0 && reader->at.number < reader->page.last.state.newest.number) {
		clock_sleep_ms(SETTLE_MS);
		r = read_round(reader, true);
	}
	return r < 0 ? r : flush_output(reader, true);
}

int log_feed(const struct subject *subject, const char *after, bool follow, bool json)
{
	CLEANUP(reader_done)
	struct reader reader = {.subject = subject, .json = json, .page.target = subject->target};
	const struct slice given = utf8_strip(slice_of_text(after ? after : "now"));
	const bool starts = slice_is_text(given, "start"),
		   resumes = !starts && !slice_is_text(given, "now");
	struct cursor_range range = {};

	if (resumes && (cursor_range_parse(given, &range) < 0 || range.saved.number == 0)) {
		log_error(
			"'%s' is not a cursor: pass the last \"cursor\" that this command printed, `start` or `now`",
			after);
		return EXIT_CODE_USAGE;
	}
	int r = undo_files_open(&reader.files, subject);
	if (r == 0 && !resumes)
		r = ask(&reader, CALL_JOURNAL_BEGINS, (struct tree_cursor){});
	reader.at = resumes ? range.saved : reader.page.last.settled;
	if (r == 0 && starts)
		print_everything(&reader);
	if (r == 0)
		r = follow ? follow_changes(&reader, !resumes) : catch_up(&reader);
	const bool is_refused = cursor_explain(r, "with --after start", &reader.err) ||
				(r == -ENODATA && resumes);
	if (r < 0)
		log_error("cannot print the changes: %s",
			  reader.err.code ? reader.err.text : strerror(-r));
	return is_refused ? EXIT_CODE_CURSOR : r < 0 ? EXIT_CODE_FAILED : EXIT_CODE_DONE;
}
