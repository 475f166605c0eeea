/*
 * A record as a line of JSON: what `cat --all` prints, and `put --lines --names` reads.
 *
 *   name         its path; name_base64 instead, if that is not UTF-8
 *   directory    true for a directory, which has no contents
 *   deleted      true if the name was removed
 *   pointer      its atom; ignored in the input
 *   format       raw, json or msgpack; without it, the name's suffix decides
 *   value        JSON text, which with a newline is the payload; or else
 *   base64       the payload
 *   error        in the feed, the first member if the contents could not be read
 *   cursor       the line's position in the change feed
 */
#ifndef PROTOFS_CMD_ATOMS_RECORD_LINE_H
#define PROTOFS_CMD_ATOMS_RECORD_LINE_H

#include "admin/records/records.h"
#include "base/buf.h"
#include "cmd/atoms/cursor.h"
#include "codec/render.h"

enum record_style {
	RECORD_VALUE, /* only the contents, converted to JSON */
	RECORD_NAMED, /* those with name and pointer */
	RECORD_EXACT, /* every byte, the format, and directories too */
};

struct record_printer {
	enum record_style style;
	bool prints_errors; /* otherwise a reader's cursor would pass a record unnoticed */
	uint64_t printed, skipped;
	struct buf value;
};

/*
 * Prints ITEM to standard output, with CURSOR unless that is nullptr. A record that cannot be printed is
 * logged and counted. Fails only if the output does. Release PRINTER with record_printer_done().
 */
[[nodiscard]] int record_print(struct record_printer *printer, const struct records_item *item,
			       const char *cursor, struct reterr *err);
void record_printer_done(struct record_printer *printer);

/* The longest line that RECORD_EXACT prints. */
#define RECORD_LINE_MAX (RENDER_PAYLOAD_MAX / 2 * 3)

struct record_line {
	struct records_item
		item; /* it borrows the buffers. Its name is nullptr if the line has none */
	struct tree_cursor cursor; /* its number is 0 if the line has none */
	struct buf name, payload;
};

/* Replaces the contents of LINE, which is zeroed at first. -EBADMSG; -EFBIG; -ENOMEM. */
[[nodiscard]] int record_line_parse(struct slice text, struct record_line *line,
				    struct reterr *err);
void record_line_done(struct record_line *line);

#endif
