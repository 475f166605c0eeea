/* Memory for secrets: excluded from core dumps, locked if the limit allows, and wiped on free. */
#ifndef PROTOFS_NET_SECRET_H
#define PROTOFS_NET_SECRET_H

#include <stddef.h>

#include "base/buf.h"
#include "base/slice.h"

/* Zeroed; nullptr without memory. */
void *s3_secret_alloc(size_t size);
/* SIZE as it was allocated; accepts nullptr. */
void s3_secret_free(void *data, size_t size);

/* Allocates all SIZE_MAX bytes now: growing would leave a copy in freed memory. -ENOMEM. */
[[nodiscard]] int s3_secret_buf_init(struct buf *buf, size_t size_max);
/* buf_done() of a buffer that has held a secret. Also for CLEANUP. */
void s3_secret_buf_done(struct buf *buf);

/* Whether a server's TEXT repeats eight bytes of SECRET, or all of a shorter one. */
bool s3_secret_is_quoted(struct slice secret, const char *text);

#endif
