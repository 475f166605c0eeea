/*
 * The HTTP interface below the S3 client, implemented by libcurl and by scripts in tests. A
 * transport makes one attempt and does not interpret the reply: status 500 is a success.
 *
 * Any number of threads may call perform; they wait if all connections are busy.
 */
#ifndef PROTOFS_NET_HTTP_TRANSPORT_H
#define PROTOFS_NET_HTTP_TRANSPORT_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"

constexpr int HTTP_HEADERS_MAX = 16;
constexpr int HTTP_HEADER_BYTES_MAX = 256 << 10; /* of a reply's header */

#define HTTP_PROXY_LOGIN_ADVICE                                                                    \
	"put `proxy_login = NAME:PASSWORD` into the credentials file or profile"
#define HTTP_PROXY_ADVICE "the proxy requires authentication: " HTTP_PROXY_LOGIN_ADVICE

struct http_request {
	const char *method;                    /* GET, HEAD, PUT, POST, DELETE */
	const char *url;                       /* whole and encoded: sent as it is */
	const char *headers[HTTP_HEADERS_MAX]; /* "Name: value" */
	size_t header_count;
	const void *body; /* of a PUT or POST, borrowed; not copied */
	size_t body_size;
	bool may_be_slow; /* the server may work for minutes before it replies */
};

/* Receives the reply, in the thread that called perform. */
struct http_sink {
	void *arg;
	/* Each line of the header as it comes, a status line first; interim replies too. */
	void (*line)(void *arg, const char *line, size_t size);
	/* Receives body bytes. Returns 0 to continue, 1 to stop with success, or -errno to fail. */
	int (*body)(void *arg, const void *data, size_t size);
};

struct http_transport;

struct http_transport_ops {
	/*
	 * Returns 0 for a complete reply. -EAGAIN DNS, connection, stall or truncated reply (the
	 * request may have taken effect); -EACCES untrusted certificate, or a proxy refused;
	 * -ECANCELED stopped; -EIO the peer does not speak HTTP, or libcurl failed; -ENOMEM; or the sink's error. ERR
	 * does not name the request.
	 */
	int (*perform)(struct http_transport *transport, const struct http_request *request,
		       const struct http_sink *sink, struct reterr *err);
	/* When a byte was last sent or received; 0: never. Does not block. */
	uint64_t (*moved_ms)(struct http_transport *transport);
	/* Ends all calls, running or to come, with -ECANCELED. */
	void (*stop)(struct http_transport *transport);
	/* No other call may be running. */
	void (*free)(struct http_transport *transport);
};

struct http_transport {
	const struct http_transport_ops *ops;
};

struct http_proxy {
	char url[320];     /* without a login, so messages may quote it; "": connect directly */
	char login[4096];  /* NAME:PASSWORD, percent-encoded; "" none */
	char bypass[4096]; /* hosts to reach directly; "": those of the variable no_proxy */
};

struct http_curl_options {
	const char *ca_bundle;                /* trust only these CAs; nullptr: the system's */
	const char *client_cert, *client_key; /* PEM files for mutual TLS, or nullptr */
	const struct http_proxy *proxy; /* copied; nullptr: none, whatever the environment says */
	uint64_t connect_timeout_ms;
	uint64_t stall_timeout_ms;
	uint64_t slow_timeout_ms; /* replaces it for a request that may be slow; 0: it does not */
	uint64_t timeout_ms;      /* of a whole request; 0: none */
	unsigned connections_max;
};

/* Over libcurl. Connections are kept and used again. -ENOMEM, -EIO libcurl is unusable. */
[[nodiscard]] int http_curl_new(const struct http_curl_options *options, struct reterr *err,
				struct http_transport **ret);

#endif
