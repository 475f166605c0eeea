/*
 * Is a payload one whole, valid value of its format? It comes in pieces of any size, and memory does not grow
 * with it. `protofs put` and atoms/in ask it before there is an atom, and what it accepts can be shown by
 * render.h, if it is not too large for that.
 *
 *	JSON         a byte-order mark may come first, as Windows' editors write it
 *	MessagePack  one value, and nothing behind it
 */
#ifndef PROTOFS_CODEC_FORMAT_CHECK_H
#define PROTOFS_CODEC_FORMAT_CHECK_H

#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "base/slice.h"

struct format_check;

/* FORMAT is JSON or MessagePack. -ENOMEM. */
MUST_CHECK int format_check_new(uint8_t format, struct format_check **ret);
void format_check_free(struct format_check *check); /* accepts NULL */

/*
 * The next piece. Nothing may follow an error.
 * -EBADMSG it is not of the format; ERR says why and at which byte, counted from 0
 * -EFBIG   nested deeper than 128, or a number of more than a MiB: ERR says which
 * -ENOMEM
 */
MUST_CHECK int format_check_feed(struct format_check *check, struct slice piece,
				 struct reterr *err);
/* After the last piece: the value must be whole. Errors as above. */
MUST_CHECK int format_check_end(struct format_check *check, struct reterr *err);

/* Fills exactly SIZE bytes at DATA, of the payload's OFFSET, or returns -errno. */
typedef int format_source_fn(void *arg, void *data, size_t size, uint64_t offset);

/* All of a payload of SIZE bytes. Errors as above, and those of READ, for which ERR stays as it is. */
MUST_CHECK int format_check(uint8_t format, uint64_t size, format_source_fn *read, void *arg,
			    struct reterr *err);

#endif
