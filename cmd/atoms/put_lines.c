/*
 * Each line is read, queued, stored, and then committed, when its pointer is printed. A failure at one
 * step still takes the earlier lines through the later steps.
 */
#include "cmd/atoms/put_lines.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/target/input.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/text/utf8.h"
#include "cmd/atoms/other_input.h"
#include "cmd/atoms/record_line.h"
#include "codec/format_check.h"
#include "codec/render.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "process/log.h"
#include "process/progress.h"
#include "tree/records/nested.h"

constexpr int QUEUED_MAX = 256;
constexpr int READ_SIZE = 256 << 10;
constexpr int COMMIT_RECORDS = 50000;
constexpr int COMMIT_MS = 1000;
constexpr int SHOWN_MAX = 80; /* bytes of a refused name */

struct importer {
	struct records *records;
	struct put_lines_options options;
	const char *file;
	uint64_t started_ns;
	struct reterr err;
	uint64_t line;     /* the number of the one in progress, or of the one that has failed */
	uint64_t accepted; /* lines that are not blank */
	bool began_with_array;
	struct record_line parsed; /* with --names */

	size_t queued; /* their payloads point into the input */
	struct records_item queue[QUEUED_MAX];
	char names[QUEUED_MAX][NESTED_PATH_SIZE + 1];
	uint64_t lines[QUEUED_MAX];

	struct buf pointers; /* of the stored records, as text */
	uint64_t stored, committed, first_uncommitted_line, commit_ms;
	bool has_gap;  /* a queued line could not be stored */
	bool in_doubt; /* a commit has failed */

	struct cursor_file cursor_file;
	struct tree_cursor queued_cursor, stored_cursor; /* the last that has passed each step */
	bool starts_over; /* a queued change does not follow the saved cursor */
};

/* ---- The name of a record ------------------------------------------------------------------- */

/* Puts NAME, below the directory of --into, at the end of the queue. */
static int set_path(struct importer *im, const char *name)
{
	const char *into = im->options.into;
	char *path = im->names[im->queued];

	(void)snprintf(path, sizeof(*im->names), "%s%s%s", into ? into : "", into ? "/" : "", name);
	im->queue[im->queued].name = path;
	const char *problem = batch_path_problem(*name == '/' ? name : path);
	return problem ? reterr_set(&im->err, -EINVAL, "'%.*s' cannot name a record: %s", SHOWN_MAX,
				    name, problem)
		       : 0;
}

/* These two fill the end of the queue. They return 1, or 0 if the line has no item. */
static int take_plain(struct importer *im, struct slice line)
{
	char name[RECORD_KEY_NAME_SIZE];

	int r = format_check(ENGINE_FORMAT_JSON, line.size, format_slice_source, &line, &im->err);
	if (r == 0 && im->options.key)
		r = record_key_name(im->options.key, line, im->file, im->line, name, &im->err);
	else
		(void)snprintf(name, sizeof(name), "%016" PRIx64 "-%09" PRIu64 ".json",
			       im->started_ns, im->line);
	im->queue[im->queued] =
		(struct records_item){.payload = line, .format = ENGINE_FORMAT_JSON};
	if (r == 0)
		r = set_path(im, name);
	return r < 0 ? r : 1;
}

static int refuse_entry(void *arg, const struct records_item *item)
{
	struct importer *im = arg;

	if (im->options.into && strcmp(item->name, im->options.into) == 0)
		return 0;
	return reterr_set(
		&im->err, -ENOTEMPTY,
		"the feed begins anew, so it would not delete what the mirror has, such as '%.*s': "
		"empty the mirror, or write the cursor of its state into '%s'",
		SHOWN_MAX, item->name, im->cursor_file.path);
}

/*
 * A first pass has no deletions, so it needs an empty mirror. It begins with a line that has no cursor,
 * or with a bare cursor if the source is empty.
 */
static int check_mirror(struct importer *im, const struct record_line *first)
{
	const struct cursor_file *file = &im->cursor_file;
	const bool is_first_pass = first->item.name
					   ? first->cursor.number == 0
					   : file->range.saved.number == 0 && !file->says_now;

	const int r = is_first_pass ? records_each(im->records, im->options.into, refuse_entry, im)
				    : 0;
	return r < 0 ? r : 0;
}

/* The payload is shorter than its LINE, and replaces it in the input. */
static int take_named(struct importer *im, struct slice line)
{
	const struct record_line *parsed = &im->parsed;
	struct records_item *item = &im->queue[im->queued];

	int r = record_line_parse(line, &im->parsed, &im->err);
	*item = parsed->item;
	if (r == 0 && im->accepted == 0 && im->options.cursor_file)
		r = check_mirror(im, parsed);
	if (r == 0 && item->name)
		r = set_path(im, item->name);
	if (r < 0)
		return r;
	if (item->payload.size > 0)
		item->payload.data = memcpy((void *)(uintptr_t)line.data, item->payload.data,
					    item->payload.size);
	if (parsed->cursor.number || item->name)
		im->queued_cursor = parsed->cursor;
	im->starts_over |= item->name &&
			   parsed->cursor.number <= im->cursor_file.range.saved.number;
	return item->name != nullptr;
}

/* ---- The steps ------------------------------------------------------------------------------ */

/* The lines up to the stored cursor are durable. */
static int save_cursor(struct importer *im)
{
	return im->options.cursor_file && im->stored_cursor.number
		       ? cursor_file_save(&im->cursor_file, im->stored_cursor, &im->err)
		       : 0;
}

static int announce_queued(struct importer *im)
{
	const bool continues = !im->starts_over;

	im->starts_over = false;
	if (!continues)
		im->stored_cursor = (struct tree_cursor){};
	return im->options.cursor_file && im->queued > 0
		       ? cursor_file_announce(&im->cursor_file, im->queued_cursor, continues,
					      &im->err)
		       : 0;
}

static int commit(struct importer *im)
{
	if (im->in_doubt)
		return 0;
	if (im->stored == im->committed)
		return save_cursor(im);
	const int r = records_sync(im->records);
	if (r < 0) {
		im->in_doubt = true;
		im->line = im->first_uncommitted_line;
		return r;
	}
	(void)fwrite(im->pointers.data, 1, im->pointers.size, stdout);
	(void)fflush(stdout);
	buf_clear(&im->pointers);
	im->committed = im->stored;
	return save_cursor(im);
}

/*
 * A mirror repeats the changes after its saved cursor. Such a change can meet a directory that has
 * replaced its record since, or the reverse. Later lines of the feed then make the change obsolete.
 */
static bool skips_conflict(struct importer *im, const struct records_item *item, int r)
{
	if (!im->options.cursor_file || (r != -EISDIR && r != -ENOTDIR))
		return false;
	log_warning(
		"skipping '%s', since its path has a directory in place of a record, or the reverse. That is harmless if only this feed writes here",
		item->name);
	im->err = (struct reterr){};
	return true;
}

static int store_queued(struct importer *im)
{
	const size_t count = im->queued;
	char text[TEXT_POINTER_LENGTH];

	if (im->stored == im->committed) {
		im->first_uncommitted_line = im->lines[0];
		im->commit_ms = clock_now_ms() + COMMIT_MS;
	}
	const int announced = announce_queued(im);
	im->queued = 0;
	for (size_t done = 0; done < count;) {
		int r = announced < 0 ? announced
				      : buf_reserve(&im->pointers, (count + 1) * sizeof(text));
		if (r == 0)
			r = records_put(im->records, im->queue + done, count - done);
		if (skips_conflict(im, im->queue + done, r)) {
			done++;
			continue;
		}
		if (r < 0) {
			im->line = im->lines[done];
			im->has_gap = true;
			return r;
		}
		for (; r > 0; r--, done++, im->stored++)
			if (!im->queue[done].directory && !im->queue[done].deleted)
				(void)buf_printf(&im->pointers, "%s\n",
						 text_pointer(&im->queue[done].pointer, text));
	}
	if (!im->has_gap)
		im->stored_cursor = im->queued_cursor;
	return im->stored - im->committed < COMMIT_RECORDS ? 0 : commit(im);
}

static size_t line_max(const struct importer *im)
{
	return im->options.names ? RECORD_LINE_MAX : RENDER_PAYLOAD_MAX;
}

static int refuse_long_line(struct importer *im)
{
	return reterr_set(&im->err, -EFBIG, "it has more than %zu MiB", line_max(im) >> 20);
}

/* Says what the input is instead of R, if its first LINE shows that. */
static int explain_input(struct importer *im, struct slice line, int r)
{
	const char *description = im->accepted > 0 ? nullptr : other_input_describe(line);

	if (!description)
		return r;
	im->err = (struct reterr){};
	return reterr_set(&im->err, r, "the input is %s", description);
}

/* LINE has its newline, and a plain record keeps it. */
static int queue_line(struct importer *im, struct slice line)
{
	utf8_skip_mark(&line);
	const struct slice text = utf8_strip(line);
	if (text.size == 0)
		return 0;
	im->began_with_array |= im->accepted == 0 && *text.data == '[';
	const int r = line.size > line_max(im) ? refuse_long_line(im)
		      : im->options.names      ? take_named(im, line)
					       : take_plain(im, line);
	if (r < 0)
		return explain_input(im, line, r);
	im->accepted++;
	im->lines[im->queued] = im->line;
	im->queued += (size_t)r;
	return im->queued < QUEUED_MAX ? 0 : store_queued(im);
}

/* Removes the whole lines from INPUT. */
static int take_lines(struct importer *im, struct buf *input)
{
	struct slice rest = buf_slice(input), line;
	int r = 0;

	for (; r == 0 && slice_line(&rest, &line); im->line += r == 0)
		r = queue_line(im, (struct slice){line.data, line.size + 1});
	const int stored = store_queued(im);
	if (stored < 0 || r < 0)
		return stored < 0 ? stored : r;
	memmove(input->data, rest.data, rest.size);
	input->size = rest.size;
	return rest.size < line_max(im) ? 0
					: explain_input(im, buf_slice(input), refuse_long_line(im));
}

/* The records of a slow pipe do not wait for a full batch. */
static int commit_if_idle(struct importer *im, int fd)
{
	struct pollfd input = {.fd = fd, .events = POLLIN};
	const uint64_t now_ms = clock_now_ms();

	return poll(&input, 1, now_ms < im->commit_ms ? (int)(im->commit_ms - now_ms) : 0) > 0
		       ? 0
		       : commit(im);
}

static int import(struct importer *im, struct source *source)
{
	CLEANUP(buf_done) struct buf input = {.max = line_max(im) + READ_SIZE};
	int r = 0;

	for (size_t n = 1; r == 0 && n > 0;) {
		r = commit_if_idle(im, source->fd);
		if (r == 0)
			r = buf_reserve(&input, READ_SIZE);
		if (r == 0)
			r = source_next(source, input.data + input.size, READ_SIZE, &n, &im->err);
		if (r < 0)
			break;
		input.size += n;
		if (n == 0)
			input.data[input.size++] = '\n';
		progress_add(n);
		r = take_lines(im, &input);
	}
	const int committed = commit(im);
	return committed < 0 ? committed : r;
}

static void report(const struct importer *im, const char *file, const char *where, int r)
{
	if (r < 0 && im->line == 0)
		log_error("cannot put '%s' into '%s': %s", file, where, store_why(&im->err, r));
	else if (r < 0)
		log_error("cannot put line %" PRIu64 " of '%s' into '%s' (%" PRIu64
			  " %s stored before it%s): %s",
			  im->line, file, where, im->committed,
			  im->committed == 1 ? "record was" : "records were",
			  im->in_doubt ? ", and later ones may be" : "", store_why(&im->err, r));
	else if (im->began_with_array && im->accepted == 1)
		log_warning("'%s' became a single record, because it is %s", file,
			    OTHER_INPUT_ARRAY);
}

bool put_lines(struct target *target, const char *file, const struct put_lines_options *options)
{
	CLEANUP(source_close) struct source source = {};
	struct importer *im = calloc(1, sizeof(*im));

	if (!im) {
		log_error("cannot put into '%s': out of memory", target->path);
		return false;
	}
	im->options = *options;
	im->file = file;
	im->started_ns = clock_wall_ns();
	im->pointers.max = 8 << 20;
	int r = source_open(file, ENGINE_FORMAT_RAW, &source, &im->err);
	if (r == 0 && options->cursor_file)
		r = cursor_file_open(options->cursor_file, &im->cursor_file, &im->err);
	if (r == 0)
		r = records_open(target, &im->err, &im->records);
	if (r == 0) {
		im->line = 1;
		progress_begin(file, source.size);
		r = import(im, &source);
		progress_end();
	}
	report(im, file, target->path, r);
	records_close(&im->records);
	record_line_done(&im->parsed);
	buf_done(&im->pointers);
	free(im);
	return r == 0;
}
