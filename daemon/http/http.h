/*
 * HTTP monitoring of a mount: `-o http=ADDRESS`.
 *
 *    /metrics   .ctl/metrics, for Prometheus
 *    /healthz   the health in one line; 503 if it is "failed", else 200
 *    /readyz    200 if fs_is_ready(), else 503
 *    /leader    200 if fs_leads(), else 503
 *    /          the status page (page.h), with its files and /page.json
 *
 * The page and the causes in /healthz can name files. Only root, the daemon's user and the mount's owner get them.
 */
#ifndef PROTOFS_DAEMON_HTTP_HTTP_H
#define PROTOFS_DAEMON_HTTP_HTTP_H

#include <sys/types.h>

#include "base/reterr.h"

struct fs;
struct http;
struct timeline;

/* -EADDRNOTAVAIL ADDRESS is not HOST:PORT, or it is not loopback and IS_PUBLIC is false. */
[[nodiscard]] int http_check_address(const char *address, bool is_public, struct reterr *err);

/*
 * Listens on ADDRESS (HOST:PORT) until http_stop(), which must precede fs_free(). Meanwhile it
 * records into TIMELINE, which is nullptr if IS_PUBLIC, since there is no page then. The errors are
 * those of http_check_address() and address_listen().
 */
[[nodiscard]] int http_start(const char *address, bool is_public, uid_t owner, struct fs *fs,
			     struct timeline *timeline, struct http **ret, struct reterr *err);
/* Accepts nullptr. On return no server thread uses the filesystem. */
void http_stop(struct http *http);

#endif
