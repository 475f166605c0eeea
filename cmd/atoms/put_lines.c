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
#include <yajl/yajl_parse.h>

#include "admin/target/input.h"
#include "admin/target/records.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/text/utf8.h"
#include "codec/format_check.h"
#include "codec/json_string.h"
#include "codec/render.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "process/log.h"
#include "process/progress.h"

enum { QUEUED_MAX = 256, READ_SIZE = 256 << 10, COMMIT_RECORDS = 50000, COMMIT_MS = 1000 };

struct importer {
	struct records *records;
	const char *key;
	uint64_t started_ns;
	struct reterr err;
	uint64_t line; /* the number of the one in progress, or of the one that has failed */

	size_t queued; /* their payloads point into the input */
	struct target_record queue[QUEUED_MAX];
	char names[QUEUED_MAX][NAME_MAX + 2];
	uint64_t lines[QUEUED_MAX];

	struct buf pointers; /* of the stored records, as text */
	uint64_t stored, committed, first_uncommitted_line, commit_ms;
	bool in_doubt; /* a commit has failed */
};

/* ---- The name of a record ------------------------------------------------------------------- */

struct search {
	const char *key;
	char *name;
	yajl_handle parser;
	struct slice line;
	unsigned depth;
	bool matches;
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
	const struct search *search = arg;

	if (search->matches && size > 0 && !memchr(text, '\0', size))
		(void)snprintf(search->name, NAME_MAX + 2, "%.*s.json", (int)size, text);
	return !search->matches;
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	const struct search *search = arg;
	CLEANUP(buf_done) struct buf string = {.max = NAME_MAX};

	(void)text;
	(void)size;
	if (!search->matches)
		return 1;
	return json_string_decode(search->parser, search->line, &string) == 0 &&
	       on_number(arg, (const char *)string.data, string.size);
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

static int choose_name(struct importer *im, struct slice line, char ret[static NAME_MAX + 2])
{
	static const yajl_callbacks callbacks = {.yajl_number = on_number,
						 .yajl_string = on_string,
						 .yajl_map_key = on_key,
						 .yajl_start_map = on_open,
						 .yajl_end_map = on_close,
						 .yajl_start_array = on_open,
						 .yajl_end_array = on_close};
	struct search search = {.key = im->key, .name = ret, .line = line};

	if (!im->key) {
		(void)snprintf(ret, NAME_MAX, "%016" PRIx64 "-%09" PRIu64 ".json", im->started_ns,
			       im->line);
		return 0;
	}
	yajl_handle parser = yajl_alloc(&callbacks, NULL, &search);
	if (!parser)
		return -ENOMEM;
	search.parser = parser;
	ret[0] = '\0';
	(void)yajl_parse(parser, line.data, line.size);
	yajl_free(parser);
	if (!batch_name_is_valid(ret))
		return reterr_set(&im->err, -EINVAL,
				  "it needs a field '%s' with a number, or a string that can be a "
				  "file name",
				  im->key);
	return 0;
}

/* ---- The steps ------------------------------------------------------------------------------ */

static int commit(struct importer *im)
{
	if (im->stored == im->committed || im->in_doubt)
		return 0;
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
	return 0;
}

static int store_queued(struct importer *im)
{
	const size_t count = im->queued;
	char text[TEXT_POINTER_LENGTH];

	if (im->stored == im->committed) {
		im->first_uncommitted_line = im->lines[0];
		im->commit_ms = clock_now_ms() + COMMIT_MS;
	}
	im->queued = 0;
	for (size_t done = 0; done < count;) {
		int r = buf_reserve(&im->pointers, (count + 1) * sizeof(text));
		if (r == 0)
			r = records_put(im->records, im->queue + done, count - done);
		if (r < 0) {
			im->line = im->lines[done];
			return r;
		}
		for (; r > 0; r--, done++, im->stored++)
			(void)!buf_printf(&im->pointers, "%s\n",
					  text_pointer(&im->queue[done].pointer, text));
	}
	return im->stored - im->committed < COMMIT_RECORDS ? 0 : commit(im);
}

static int refuse_long_line(struct importer *im)
{
	return reterr_set(&im->err, -EFBIG, "it has more than 16 MiB");
}

/* LINE has its newline, and the record keeps it. */
static int queue_line(struct importer *im, struct slice line)
{
	utf8_skip_mark(&line);
	size_t blank = 0;
	while (line.data[blank] == ' ' || line.data[blank] == '\t' || line.data[blank] == '\r')
		blank++;
	if (line.data[blank] == '\n')
		return 0;
	if (line.size > RENDER_PAYLOAD_MAX)
		return refuse_long_line(im);
	int r = format_check(ENGINE_FORMAT_JSON, line.size, format_slice_source, &line, &im->err);
	if (r == 0)
		r = choose_name(im, line, im->names[im->queued]);
	if (r < 0)
		return r;
	im->queue[im->queued] =
		(struct target_record){.name = im->names[im->queued], .payload = line};
	im->lines[im->queued++] = im->line;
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
	return rest.size < RENDER_PAYLOAD_MAX ? 0 : refuse_long_line(im);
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
	CLEANUP(buf_done) struct buf input = {.max = RENDER_PAYLOAD_MAX + READ_SIZE};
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

bool put_lines(struct target *target, const char *file, const char *key)
{
	struct importer im = {.key = key, .started_ns = clock_wall_ns(), .pointers.max = 8 << 20};
	CLEANUP(source_close) struct source source = {0};

	int r = source_open(file, ENGINE_FORMAT_RAW, &source, &im.err);
	if (r == 0)
		r = records_open(target, &im.err, &im.records);
	if (r == 0) {
		im.line = 1;
		progress_begin(file, source.size);
		r = import(&im, &source);
		progress_end();
	}
	records_close(&im.records);
	buf_done(&im.pointers);
	if (r < 0 && im.line == 0)
		log_error("cannot put '%s' into '%s': %s", file, target->path,
			  store_why(&im.err, r));
	else if (r < 0)
		log_error("cannot put line %" PRIu64 " of '%s' into '%s' (%" PRIu64
			  " %s stored before it%s): %s",
			  im.line, file, target->path, im.committed,
			  im.committed == 1 ? "record was" : "records were",
			  im.in_doubt ? ", and later ones may be" : "", store_why(&im.err, r));
	return r == 0;
}
