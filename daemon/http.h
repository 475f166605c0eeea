/*
 * HTTP monitoring of a mount: `-o http=ADDRESS`.
 *
 *    /metrics   .ctl/metrics, for Prometheus
 *    /healthz   the health in one line; 503 if it is "failed", else 200
 *    /readyz    200 if fs_is_ready(), else 503
 *    /leader    200 if fs_leads(), else 503
 *    /          a page with the health, the status and recent errors
 */
#ifndef PROTOFS_DAEMON_HTTP_H
#define PROTOFS_DAEMON_HTTP_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct fs;
struct http;

/*
 * Listens on ADDRESS (HOST:PORT) until http_stop(), which must precede fs_free(). -EINVAL the
 * address is not loopback and IS_PUBLIC is false; the errors of address_listen().
 */
MUST_CHECK int http_start(const char *address, bool is_public, struct fs *fs, struct http **ret,
			  struct reterr *err);
/* Accepts NULL. On return no server thread uses the filesystem. */
void http_stop(struct http *http);

#endif
