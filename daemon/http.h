/*
 * Tells the programs of this machine how a mount is, over HTTP: `-o http=ADDRESS`.
 *
 *   /metrics   .ctl/metrics, for Prometheus
 *   /healthz   200, or 503 with what is wrong, in a line
 *   /          the state and the last errors, for people
 */
#ifndef PROTOFS_DAEMON_HTTP_H
#define PROTOFS_DAEMON_HTTP_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct fs;
struct http;

/*
 * Answers at ADDRESS, HOST:PORT, until http_stop(), which must come before fs_free(). -EINVAL other machines could ask, and it is not IS_PUBLIC; or the
 * errors of address_listen.
 */
MUST_CHECK int http_start(const char *address, bool is_public, struct fs *fs, struct http **ret,
			  struct reterr *err);
/* Accepts NULL. On return nobody uses FS any more. */
void http_stop(struct http *http);

#endif
