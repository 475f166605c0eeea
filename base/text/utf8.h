/* UTF-8 as RFC 3629 has it: no overlong forms, no surrogates, nothing above U+10FFFF. */
#ifndef PROTOFS_BASE_TEXT_UTF8_H
#define PROTOFS_BASE_TEXT_UTF8_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"

/* RET_AT (may be nullptr) receives the offset of the first invalid sequence, or TEXT's size. */
bool utf8_valid(struct slice text, size_t *ret_at);

struct buf;
/* Appends TEXT as one line of UTF-8: control characters, '\' and invalid text appear as \xNN. */
[[nodiscard]] int utf8_append_escaped(struct buf *out, const char *text);

/* State of an incremental validator; all zero between characters. */
struct utf8 {
	uint8_t missing;
	uint8_t min, max; /* of the next byte */
};

/* False if BYTE is invalid in this state. */
bool utf8_step(struct utf8 *state, uint8_t byte);

/* Skips a leading byte-order mark, if any. */
void utf8_skip_mark(struct slice *text);

/* Drops what editors and shells add to a secret, which may be binary: a mark, and final line ends. */
struct slice utf8_trim(struct slice text);
/* Drops a mark, and the white space on both sides. */
struct slice utf8_strip(struct slice text);

/*
 * Turns the bytes of a user's file into TEXT, without a byte-order mark. If they contain a NUL, as
 * UTF-16 does, returns CODE, with a message that calls the file NAME.
 */
[[nodiscard]] int utf8_read(struct slice *text, const char *name, int code, struct reterr *err);

/* Appends TEXT as character data of XML or HTML. */
[[nodiscard]] int utf8_append_markup(struct buf *out, struct slice text);

#endif
