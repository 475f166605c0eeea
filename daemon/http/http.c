/* The monitoring endpoints of a mount, served by libmicrohttpd. */
#include "daemon/http/http.h"

#include <errno.h>
#include <microhttpd.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "cluster/transport/address.h"
#include "daemon/http/page.h"
#include "daemon/http/peer.h"
#include "daemon/http/timeline.h"
#include "fs/fs.h"
#include "status/health.h"

constexpr int PAGE_SIZE_MAX = 1 << 20;
constexpr int CONNECTIONS_MAX = 64;
constexpr int IDLE_S = 10;

struct http {
	struct fs *fs;
	struct timeline *timeline;                       /* borrowed; nullptr if IS_PUBLIC */
	bool is_public;                                  /* other machines may connect */
	uid_t owner;                                     /* of the mount */
	struct MHD_Daemon *daemons[ADDRESS_SOCKETS_MAX]; /* one per listening socket */
};

/* ---- Pages ------------------------------------------------------------------------------------ */

/* Each make_*() returns the HTTP status, or -errno. */
static int make_metrics(const struct http *http, struct buf *out)
{
	int r = fs_ctl_text(http->fs, "metrics", out);
	return r < 0 ? r : MHD_HTTP_OK;
}

static int describe_health(const struct http *http, bool causes, struct buf *out)
{
	struct health health;

	fs_health(http->fs, &health);
	int r = health_as_text(&health, causes, out);
	if (r < 0)
		return r;
	return health.state == HEALTH_FAILED ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK;
}

static int make_health(const struct http *http, struct buf *out)
{
	return describe_health(http, true, out);
}

static int make_health_summary(const struct http *http, struct buf *out)
{
	return describe_health(http, false, out);
}

static int make_verdict(bool holds, const char *text, struct buf *out)
{
	int r = buf_printf(out, "%s%s\n", holds ? "" : "not ", text);
	if (r < 0)
		return r;
	return holds ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
}

static int make_leader(const struct http *http, struct buf *out)
{
	return make_verdict(fs_leads(http->fs), "leader", out);
}

static int make_ready(const struct http *http, struct buf *out)
{
	return make_verdict(fs_is_ready(http->fs), "ready", out);
}

static int make_page(const struct http *http, struct buf *out)
{
	int r = page_html(http->fs, out);
	return r < 0 ? r : MHD_HTTP_OK;
}

static int make_page_data(const struct http *http, struct buf *out)
{
	int r = page_data(http->fs, http->timeline, out);
	return r < 0 ? r : MHD_HTTP_OK;
}

/* A private page can name files. A request gets the first page of its path that its user may see. */
static const struct page {
	const char *path;
	const char *type;
	int (*make)(const struct http *http, struct buf *out);
	bool is_private;
} pages[] = {
	{"/metrics", "text/plain; version=0.0.4; charset=utf-8", make_metrics, false},
	{"/healthz", "text/plain; charset=utf-8", make_health, true},
	{"/healthz", "text/plain; charset=utf-8", make_health_summary, false},
	{"/leader", "text/plain; charset=utf-8", make_leader, false},
	{"/readyz", "text/plain; charset=utf-8", make_ready, false},
	{"/", "text/html; charset=utf-8", make_page, true},
	{"/page.json", "application/json", make_page_data, true},
};

/* ---- Requests --------------------------------------------------------------------------------- */

/* The page loads only its own files, and the browser refuses to parse any string as HTML. */
static const char policy[] = "default-src 'none'; script-src 'self'; style-src 'self'; "
			     "img-src 'self'; connect-src 'self'; base-uri 'none'; "
			     "form-action 'none'; frame-ancestors 'none'; "
			     "require-trusted-types-for 'script'";

/* Takes ownership of TEXT's bytes. */
static enum MHD_Result reply(struct MHD_Connection *connection, int status, const char *type,
			     struct buf *text)
{
	struct MHD_Response *response =
		MHD_create_response_from_buffer(text->size, text->data, MHD_RESPMEM_MUST_FREE);
	if (!response)
		return MHD_NO;
	*text = (struct buf){};
	(void)MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
	(void)MHD_add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
	(void)MHD_add_response_header(response, "Content-Security-Policy", policy);
	(void)MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
	enum MHD_Result done = MHD_queue_response(connection, (unsigned)status, response);
	MHD_destroy_response(response);
	return done;
}

static enum MHD_Result refuse(struct MHD_Connection *connection, int status, const char *why)
{
	CLEANUP(buf_done) struct buf text = {.max = PAGE_SIZE_MAX};
	if (buf_printf(&text, "%s\n", why) < 0)
		return MHD_NO;
	return reply(connection, status, "text/plain; charset=utf-8", &text);
}

/* Defends against DNS rebinding: the Host header must be a literal address or localhost. */
static bool has_literal_host(struct MHD_Connection *connection)
{
	const char *host =
		MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST);
	return !host || *host == '[' || strspn(host, "0123456789.:") == strlen(host) ||
	       strcmp(host, "localhost") == 0 || strncmp(host, "localhost:", 10) == 0;
}

/* Returns why CONNECTION may not see private pages, or nullptr. */
static const char *why_denied(const struct http *http, struct MHD_Connection *connection)
{
	uid_t user;

	if (http->is_public)
		return "http_public serves only /healthz, /readyz, /leader and /metrics";
	const union MHD_ConnectionInfo *info =
		MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
	if (!info || peer_user(info->connect_fd, &user) < 0)
		return "the status page names files, and the kernel does not tell who is asking: use `protofs status`";
	if (user != 0 && user != http->owner && user != geteuid())
		return "the status page names files, so only root and the owner of the mount (-o uid=USER) can see it";
	return nullptr;
}

static enum MHD_Result answer(void *arg, struct MHD_Connection *connection, const char *url,
			      const char *method, const char *, const char *, size_t *, void **)
{
	CLEANUP(buf_done) struct buf text = {.max = PAGE_SIZE_MAX};
	const struct http *http = arg;
	const char *denial = nullptr;

	if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
		return refuse(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET is supported");
	if (!http->is_public && !has_literal_host(connection))
		return refuse(connection, MHD_HTTP_FORBIDDEN,
			      "the Host must be an IP or localhost");
	for (size_t i = 0; i < ARRAY_SIZE(pages); i++) {
		if (strcmp(url, pages[i].path) != 0)
			continue;
		denial = pages[i].is_private ? why_denied(http, connection) : nullptr;
		if (denial)
			continue;
		int status = pages[i].make(http, &text);
		return status < 0 ? refuse(connection, MHD_HTTP_INTERNAL_SERVER_ERROR,
					   strerror(-status))
				  : reply(connection, status, pages[i].type, &text);
	}
	if (denial)
		return refuse(connection, MHD_HTTP_FORBIDDEN, denial);
	const struct page_asset *asset = http->is_public ? nullptr : page_asset(url);
	if (!asset)
		return refuse(connection, MHD_HTTP_NOT_FOUND,
			      "/, /healthz, /readyz, /leader or /metrics");
	if (buf_append(&text, asset->data, asset->size) < 0)
		return MHD_NO;
	return reply(connection, MHD_HTTP_OK, asset->type, &text);
}

/* ---- Start and stop -------------------------------------------------------------------------- */

/* Each connection has a thread, so that a slow scrape delays no health check. */
static int start_daemons(struct http *http, const int *sockets, int count)
{
	for (int i = 0; i < count; i++) {
		errno = 0;
		http->daemons[i] = MHD_start_daemon(
			MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_THREAD_PER_CONNECTION |
				MHD_USE_AUTO,
			0, nullptr, nullptr, answer, http, MHD_OPTION_LISTEN_SOCKET, sockets[i],
			MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX,
			MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_S, MHD_OPTION_END);
		if (!http->daemons[i]) {
			const int r = errno ? -errno : -EIO;
			for (; i < count; i++) /* a started daemon closes its own */
				(void)close(sockets[i]);
			return r;
		}
	}
	return 0;
}

int http_check_address(const char *address, bool is_public, struct reterr *err)
{
	struct reterr why = {};
	struct address parts;

	if (!is_public && !address_is_loopback(address))
		return reterr_set(
			err, -EADDRNOTAVAIL,
			"http=%.200s: only this machine may connect, so use 127.0.0.1:PORT or "
			"localhost:PORT. With http_public, any machine may fetch the health checks and "
			"/metrics",
			address);
	if (address_split(address, &parts, &why) < 0)
		return reterr_set(err, -EADDRNOTAVAIL, "option http: %s", why.text);
	return 0;
}

int http_start(const char *address, bool is_public, uid_t owner, struct fs *fs,
	       struct timeline *timeline, struct http **ret, struct reterr *err)
{
	int sockets[ADDRESS_SOCKETS_MAX];
	sigset_t all, before;

	int r = http_check_address(address, is_public, err);
	if (r < 0)
		return r;
	struct http *http = calloc(1, sizeof(*http));
	if (!http)
		return reterr_set(err, -ENOMEM, "out of memory");
	http->fs = fs;
	http->timeline = timeline;
	http->is_public = is_public;
	http->owner = owner;
	int count = address_listen(address, sockets, err);
	if (count < 0) {
		free(http);
		return count;
	}
	/* The server's threads inherit this mask, and so handle no signals. */
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_BLOCK, &all, &before);
	r = start_daemons(http, sockets, count);
	if (r == 0 && timeline)
		r = timeline_start(timeline, fs);
	(void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
	if (r < 0) {
		http_stop(http);
		return reterr_set(err, r, "cannot serve HTTP at '%.200s': %s", address,
				  strerror(-r));
	}
	*ret = http;
	return 0;
}

void http_stop(struct http *http)
{
	if (!http)
		return;
	for (int i = 0; i < ADDRESS_SOCKETS_MAX; i++)
		if (http->daemons[i])
			MHD_stop_daemon(http->daemons[i]);
	timeline_stop(http->timeline);
	free(http);
}
