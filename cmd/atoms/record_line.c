/* See record_line.h. */
#include "cmd/atoms/record_line.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>

#include "base/compare.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "codec/format_check.h"
#include "codec/json_members.h"
#include "codec/json_string.h"
#include "codec/text.h"
#include "fs/atoms/batch.h"
#include "net/base64.h"
#include "process/log.h"

/* ---- Printing ------------------------------------------------------------------------------- */

/* Whether the payload is VALUE, which ends with a newline, and has no other space around it. */
static bool is_verbatim(const struct records_item *item, struct slice value)
{
	return item->format == ENGINE_FORMAT_JSON && value.size >= 2 &&
	       value.size == item->payload.size &&
	       memcmp(value.data, item->payload.data, value.size) == 0 && !isspace(value.data[0]) &&
	       !isspace(value.data[value.size - 2]);
}

/* Leaves the printer's value empty if the line needs base64. */
static int render_value(struct record_printer *printer, const struct records_item *item,
			struct reterr *why)
{
	struct buf *value = &printer->value;
	uint8_t known;

	if (item->problem)
		return reterr_set(why, -EIO, "%s", item->problem);
	if (printer->style != RECORD_EXACT)
		return render_line(item->format, item->payload, value, why);
	if (render_parse_format(render_format_name(item->format), &known) < 0)
		return reterr_set(why, -EINVAL, "its format is not raw, json or msgpack");
	if (item->format == ENGINE_FORMAT_JSON &&
	    (render_line(item->format, item->payload, value, nullptr) < 0 ||
	     !is_verbatim(item, buf_slice(value))))
		buf_clear(value);
	return 0;
}

static void print_name(struct json_writer *w, const char *name)
{
	if (!utf8_valid(slice_of_text(name), nullptr)) {
		json_key(w, "name_base64");
		json_base64(w, slice_of_text(name), false);
	} else {
		json_name_string(w, "name", name);
	}
}

static void print_contents(struct json_writer *w, const struct record_printer *printer,
			   const struct records_item *item)
{
	const struct buf *value = &printer->value;
	char text[TEXT_POINTER_LENGTH];

	json_name_string(w, "pointer", text_pointer(&item->pointer, text));
	if (printer->style == RECORD_EXACT)
		json_name_string(w, "format", render_format_name(item->format));
	json_key(w, value->size > 0 ? "value" : "base64");
	if (value->size > 0)
		json_verbatim(w, (struct slice){value->data, value->size - 1}, false);
	else
		json_base64(w, item->payload, false);
}

static void print_object(const struct record_printer *printer, const struct records_item *item,
			 const char *cursor, const char *error)
{
	struct json_writer w = json_line_begin(stdout);

	if (error)
		json_name_string(&w, "error", error);
	print_name(&w, item->name);
	if (item->directory)
		json_name_bool(&w, "directory", true);
	if (item->deleted)
		json_name_bool(&w, "deleted", true);
	if (!error && !item->directory && !item->deleted)
		print_contents(&w, printer, item);
	if (cursor)
		json_name_string(&w, "cursor", cursor);
	json_line_end(&w);
}

int record_print(struct record_printer *printer, const struct records_item *item,
		 const char *cursor, struct reterr *err)
{
	const bool has_contents = !item->directory && !item->deleted;
	struct reterr why = {};

	if ((item->directory && printer->style != RECORD_EXACT) ||
	    (item->deleted && printer->style == RECORD_VALUE))
		return 0;
	printer->value.max = RENDER_TEXT_MAX;
	buf_clear(&printer->value);
	const int r = has_contents ? render_value(printer, item, &why) : 0;
	if (r < 0) {
		log_error("cannot print the record '%s': %s", item->name, store_why(&why, r));
		printer->skipped++;
		if (printer->prints_errors)
			print_object(printer, item, cursor, store_why(&why, r));
		return 0;
	}
	if (has_contents && printer->style != RECORD_EXACT && item->format == ENGINE_FORMAT_RAW &&
	    text_ends_with_nocase(item->name, ".json"))
		log_warning(
			"the record '%s' was not stored as valid JSON, so it is printed as base64: correct it and save it again",
			item->name);
	if (printer->style == RECORD_VALUE)
		(void)fwrite(printer->value.data, 1, printer->value.size, stdout);
	else
		print_object(printer, item, cursor, nullptr);
	printer->printed++;
	return ferror(stdout)
		       ? reterr_set(err, -EIO, "cannot write the output: %s", strerror(errno))
		       : 0;
}

void record_printer_done(struct record_printer *printer)
{
	buf_done(&printer->value);
}

/* ---- Parsing: the text of each member is found first, and then decoded ----------------------- */

enum member {
	NAME,
	NAME_BASE64,
	DIRECTORY,
	DELETED,
	FORMAT,
	VALUE,
	BASE64,
	CURSOR,
	ERROR,
	MEMBERS
};

static const char *const member_names[MEMBERS] = {
	"name",  "name_base64", "directory", "deleted", "format",
	"value", "base64",      "cursor",    "error",
};

struct members {
	struct slice found[MEMBERS];
};

static int find_members(struct slice text, struct members *ret, struct reterr *err)
{
	struct slice names[MEMBERS];

	for (size_t i = 0; i < MEMBERS; i++)
		names[i] = slice_of_text(member_names[i]);
	int r = json_members_find(text, names, MEMBERS, ret->found);
	if (r != -EBADMSG)
		return r;
	r = format_check(ENGINE_FORMAT_JSON, text.size, format_slice_source, &text, err);
	return r < 0 ? r : reterr_set(err, -EBADMSG, "it is not standard JSON");
}

/* Replaces the contents of OUT by the string MEMBER, and puts a NUL after them. */
static int take_string(const struct members *m, enum member member, struct buf *out,
		       struct reterr *err)
{
	const struct slice text = m->found[member];

	if (text.data[0] != '"')
		return reterr_set(err, -EBADMSG, "its '%s' is not a string", member_names[member]);
	int r = json_string_unescape((struct slice){text.data + 1, text.size - 2}, out);
	if (r == 0)
		r = buf_append(out, "", 1);
	if (r < 0)
		return r == -EFBIG
			       ? reterr_set(err, r, "its '%s' is too long", member_names[member])
			       : r;
	out->size--;
	return 0;
}

/* The same for a string of base64. */
static int take_base64(const struct members *m, enum member member, struct buf *out,
		       struct reterr *err)
{
	CLEANUP(buf_done) struct buf encoded = {.max = RECORD_LINE_MAX};

	int r = take_string(m, member, &encoded, err);
	if (r < 0)
		return r;
	buf_clear(out);
	r = buf_append_zeros(out, base64_room(encoded.size) + 1);
	if (r == 0)
		r = base64_decode(buf_slice(&encoded), out->data, out->size);
	if (r == -EFBIG || r == -EBADMSG)
		return reterr_set(err, r, "its '%s' is %s", member_names[member],
				  r == -EFBIG ? "too long" : "not base64");
	if (r < 0)
		return r;
	out->size = (size_t)r;
	out->data[out->size] = '\0';
	return 0;
}

static int take_flag(const struct members *m, enum member member, bool *ret, struct reterr *err)
{
	const struct slice text = m->found[member];

	*ret = slice_is_text(text, "true");
	return *ret || !text.data || slice_is_text(text, "false") || slice_is_text(text, "null")
		       ? 0
		       : reterr_set(err, -EBADMSG, "its '%s' is not true or false",
				    member_names[member]);
}

static int take_name(const struct members *m, struct record_line *line, struct reterr *err)
{
	const int r = m->found[NAME_BASE64].data ? take_base64(m, NAME_BASE64, &line->name, err)
						 : take_string(m, NAME, &line->name, err);
	if (r < 0)
		return r;
	line->item.name = (const char *)line->name.data;
	return strlen(line->item.name) == line->name.size
		       ? 0
		       : reterr_set(err, -EBADMSG, "its name contains a NUL character");
}

static int take_format(const struct members *m, struct records_item *item, struct reterr *err)
{
	CLEANUP(buf_done) struct buf name = {.max = NAME_MAX};

	if (!m->found[FORMAT].data) {
		item->format = batch_name_format(item->name);
		/* `cat --all --names` has converted any other record, which loses its bytes. */
		if (item->format != ENGINE_FORMAT_JSON && m->found[VALUE].data)
			return reterr_set(
				err, -EBADMSG,
				"the name '%.300s' does not end in .json, so it needs a 'format', as `protofs cat --all --exact` prints it",
				item->name);
		return 0;
	}
	const int r = take_string(m, FORMAT, &name, err);
	if (r == 0 && render_parse_format((const char *)name.data, &item->format) < 0)
		return reterr_set(err, -EBADMSG, "its 'format' is not raw, json or msgpack");
	return r;
}

static int take_contents(const struct members *m, struct record_line *line, struct reterr *err)
{
	const struct slice value = m->found[VALUE];
	struct records_item *item = &line->item;

	if (m->found[ERROR].data)
		return reterr_set(
			err, -EIO,
			"the source could not read '%.300s'. Resume once it can, or do without such records: filter the lines with `grep --line-buffered -v '^{\"error\"'`",
			item->name);
	if (!value.data == !m->found[BASE64].data)
		return reterr_set(err, -EBADMSG, "it needs either 'value' or 'base64'");
	int r = take_format(m, item, err);
	if (r < 0)
		return r;
	if (value.data && item->format == ENGINE_FORMAT_MSGPACK)
		return reterr_set(err, -EBADMSG, "MessagePack needs 'base64' instead of 'value'");
	buf_clear(&line->payload);
	r = value.data ? buf_append(&line->payload, value.data, value.size)
		       : take_base64(m, BASE64, &line->payload, err);
	if (r == 0 && value.data)
		r = buf_append(&line->payload, "\n", 1);
	if (r < 0)
		return r;
	item->payload = buf_slice(&line->payload);
	if (item->payload.size > RENDER_PAYLOAD_MAX)
		return reterr_set(err, -EFBIG, "its record has more than 16 MiB");
	return item->format == ENGINE_FORMAT_RAW
		       ? 0
		       : format_check(item->format, item->payload.size, format_slice_source,
				      &item->payload, err);
}

static int take_cursor(const struct members *m, struct record_line *line, struct reterr *err)
{
	CLEANUP(buf_done) struct buf cursor = {.max = CURSOR_TEXT_SIZE};

	const int r = take_string(m, CURSOR, &cursor, err);
	if (r == 0 && cursor_parse((const char *)cursor.data, &line->cursor) < 0)
		return reterr_set(err, -EBADMSG, "its 'cursor' is not one of a feed");
	return r;
}

int record_line_parse(struct slice text, struct record_line *line, struct reterr *err)
{
	struct members m;
	struct records_item *item = &line->item;

	*item = (struct records_item){};
	line->cursor = (struct tree_cursor){};
	line->name.max = 2 * PATH_MAX;
	line->payload.max = RECORD_LINE_MAX;
	int r = find_members(text, &m, err);
	if (r == 0 && m.found[CURSOR].data)
		r = take_cursor(&m, line, err);
	if (r < 0)
		return r;
	if (!m.found[NAME].data && !m.found[NAME_BASE64].data)
		return m.found[CURSOR].data && !m.found[VALUE].data && !m.found[BASE64].data
			       ? 0
			       : reterr_set(
					 err, -EBADMSG,
					 "it needs a 'name', as `protofs cat --all --exact` prints it");
	r = take_name(&m, line, err);
	if (r == 0)
		r = take_flag(&m, DIRECTORY, &item->directory, err);
	if (r == 0)
		r = take_flag(&m, DELETED, &item->deleted, err);
	return r < 0 || item->directory || item->deleted ? r : take_contents(&m, line, err);
}

void record_line_done(struct record_line *line)
{
	buf_done(&line->name);
	buf_done(&line->payload);
}
