/*
 * A growing byte buffer that declares its ceiling. A zeroed struct with MAX set is an empty buffer;
 * buf_done() releases it and accepts an empty one.
 */
#ifndef PROTOFS_BASE_BUF_H
#define PROTOFS_BASE_BUF_H

#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"

struct buf {
	uint8_t *data;
	size_t size;
	size_t capacity;
	size_t max; /* bytes that SIZE may reach */
};

/* Borrowed until BUF changes. */
static inline struct slice buf_slice(const struct buf *buf)
{
	return (struct slice){.data = buf->data, .size = buf->size};
}

/* All: 0; -ENOMEM without memory; -EFBIG beyond MAX. The buffer is unchanged on error. */
[[nodiscard]] int buf_reserve(struct buf *buf, size_t more);
[[nodiscard]] int buf_append(struct buf *buf, const void *data, size_t size);
[[nodiscard]] int buf_append_zeros(struct buf *buf, size_t size);
[[nodiscard]] int buf_append_text(struct buf *buf, const char *text);
[[nodiscard]] [[gnu::format(printf, 2, 3)]] int buf_printf(struct buf *buf, const char *format,
							   ...);

/* Copies up to SIZE bytes from OFFSET on, as read(2) does of a file. Returns how many. */
size_t buf_read(const struct buf *buf, void *data, size_t size, uint64_t offset);

void buf_clear(struct buf *buf);
void buf_done(struct buf *buf);

#endif
