/*
 * Validates that a payload is exactly one JSON or MessagePack value. It may arrive in pieces of any
 * size, and memory use is constant. JSON may start with a byte-order mark.
 *
 * `protofs put` and atoms/in validate before they store an atom. render.h can show every accepted
 * payload within its size limit.
 */
#ifndef PROTOFS_CODEC_FORMAT_CHECK_H
#define PROTOFS_CODEC_FORMAT_CHECK_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"

struct format_check;

/* FORMAT is JSON or MessagePack. -ENOMEM. */
[[nodiscard]] int format_check_new(uint8_t format, struct format_check **ret);
void format_check_free(struct format_check *check); /* accepts nullptr */

/*
 * Feeds the next piece. Do not call again after an error.
 * -EBADMSG invalid; ERR has the reason and the byte offset
 * -EFBIG   nested deeper than 128, or a number longer than 1 MiB
 * -ENOMEM
 */
[[nodiscard]] int format_check_feed(struct format_check *check, struct slice piece,
				    struct reterr *err);
/* After the last piece: the value must be whole. Errors as above. */
[[nodiscard]] int format_check_end(struct format_check *check, struct reterr *err);

/* Fills exactly SIZE bytes at DATA, of the payload's OFFSET, or returns -errno. */
typedef int format_source_fn(void *arg, void *data, size_t size, uint64_t offset);
/* One that reads the struct slice ARG. */
format_source_fn format_slice_source;

/* Validates a whole payload. Errors as above, or those of READ, which leave ERR unchanged. */
[[nodiscard]] int format_check(uint8_t format, uint64_t size, format_source_fn *read, void *arg,
			       struct reterr *err);

#endif
