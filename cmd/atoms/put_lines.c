/*
 * Each line is read, queued, stored, and then committed, when its pointer is printed. A failure at one
 * step still takes the earlier lines through the later steps.
 */
#include "cmd/atoms/put_lines.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <yajl/yajl_parse.h>

#include "admin/target/input.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/text/utf8.h"
#include "cmd/atoms/record_line.h"
#include "codec/format_check.h"
#include "codec/json_string.h"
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

#define ARRAY_ADVICE "a JSON array, not JSON Lines: convert it with `jq -c '.[]'`"

struct importer {
	struct records *records;
	struct put_lines_options options;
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

struct search {
	const char *key;
	struct buf *value; /* gets a number or a string */
	yajl_handle parser;
	struct slice line;
	unsigned depth;
	bool matches, found;
	int error;
};

static int on_key(void *arg, const unsigned char *text, size_t size)
{
	struct search *search = arg;

	search->matches = search->depth == 1 &&
			  slice_is_text((struct slice){text, size}, search->key);
	return 1;
}

static int on_number(void *arg, const char *text, size_t size)
{
	struct search *search = arg;

	search->found = search->matches;
	if (search->found)
		search->error = buf_append(search->value, text, size);
	return !search->found;
}

static int on_string(void *arg, const unsigned char *, size_t)
{
	struct search *search = arg;

	search->found = search->matches;
	if (search->found)
		search->error = json_string_decode(search->parser, search->line, search->value);
	return !search->found;
}

static int on_open(void *arg)
{
	struct search *search = arg;

	search->depth++;
	return !search->matches;
}

static int on_close(void *arg)
{
	((struct search *)arg)->depth--;
	return 1;
}

static int refuse_key(struct importer *im, struct slice value, const char *problem)
{
	return reterr_set(&im->err, -EINVAL, "its '%s', \"%.*s%s\", cannot be a file name: %s",
			  im->options.key, value.size > SHOWN_MAX ? SHOWN_MAX : (int)value.size,
			  (const char *)value.data, value.size > SHOWN_MAX ? "..." : "", problem);
}

static int name_by_key(struct importer *im, struct slice line, char ret[static NAME_MAX + 2])
{
	static const yajl_callbacks callbacks = {.yajl_number = on_number,
						 .yajl_string = on_string,
						 .yajl_map_key = on_key,
						 .yajl_start_map = on_open,
						 .yajl_end_map = on_close,
						 .yajl_start_array = on_open,
						 .yajl_end_array = on_close};
	CLEANUP(buf_done) struct buf value = {.max = RENDER_PAYLOAD_MAX};
	struct search search = {.key = im->options.key, .value = &value, .line = line};

	search.parser = yajl_alloc(&callbacks, nullptr, &search);
	if (!search.parser)
		return -ENOMEM;
	(void)yajl_parse(search.parser, line.data, line.size);
	yajl_free(search.parser);
	if (search.error < 0)
		return search.error;
	if (!search.found)
		return reterr_set(&im->err, -EINVAL,
				  "it needs a field '%s' with a number or a string", search.key);
	if (value.size == 0)
		return refuse_key(im, slice_of_text(""), "it is empty");
	if (memchr(value.data, '\0', value.size))
		return refuse_key(im, buf_slice(&value), "it contains a NUL character");
	if (value.size > NAME_MAX - strlen(".json"))
		return refuse_key(im, buf_slice(&value), "with .json, it has more than 255 bytes");
	(void)snprintf(ret, NAME_MAX + 2, "%.*s.json", (int)value.size, (const char *)value.data);
	const char *problem = batch_name_problem(ret);
	return problem ? refuse_key(im, buf_slice(&value), problem) : 0;
}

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
	char name[NAME_MAX + 2];

	int r = format_check(ENGINE_FORMAT_JSON, line.size, format_slice_source, &line, &im->err);
	if (r == 0 && im->options.key)
		r = name_by_key(im, line, name);
	else
		(void)snprintf(name, sizeof(name), "%016" PRIx64 "-%09" PRIu64 ".json",
			       im->started_ns, im->line);
	im->queue[im->queued] =
		(struct records_item){.payload = line, .format = ENGINE_FORMAT_JSON};
	if (r == 0)
		r = set_path(im, name);
	return r < 0 ? r : 1;
}

/* The payload is shorter than its LINE, and replaces it in the input. */
static int take_named(struct importer *im, struct slice line)
{
	const struct record_line *parsed = &im->parsed;
	struct records_item *item = &im->queue[im->queued];

	int r = record_line_parse(line, &im->parsed, &im->err);
	*item = parsed->item;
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

static struct slice skip_blanks(struct slice line)
{
	utf8_skip_mark(&line);
	while (line.size > 0 && isspace(*line.data))
		line = (struct slice){line.data + 1, line.size - 1};
	return line;
}

/* The input may be one JSON document. Says so instead of R, if its first LINE shows that. */
static int explain_document(struct importer *im, struct slice line, int r)
{
	line = skip_blanks(line);
	if (im->accepted > 0 || line.size == 0)
		return r;
	if (*line.data == '[') {
		im->err = (struct reterr){};
		return reterr_set(&im->err, r, "the input is " ARRAY_ADVICE);
	}
	if (*line.data != '{' || skip_blanks((struct slice){line.data + 1, line.size - 1}).size > 0)
		return r;
	im->err = (struct reterr){};
	return reterr_set(&im->err, r,
			  "the input is indented JSON, not JSON Lines: convert it with `jq -c .`");
}

/* LINE has its newline, and a plain record keeps it. */
static int queue_line(struct importer *im, struct slice line)
{
	utf8_skip_mark(&line);
	const struct slice text = skip_blanks(line);
	if (text.size == 0)
		return 0;
	im->began_with_array |= im->accepted == 0 && *text.data == '[';
	const int r = line.size > line_max(im) ? refuse_long_line(im)
		      : im->options.names      ? take_named(im, line)
					       : take_plain(im, line);
	if (r < 0)
		return explain_document(im, line, r);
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
	return rest.size < line_max(im)
		       ? 0
		       : explain_document(im, buf_slice(input), refuse_long_line(im));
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
		log_warning("'%s' became a single record, because it is " ARRAY_ADVICE, file);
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
