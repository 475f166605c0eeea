/* The HTTP transport over libcurl. http_pool.c keeps the connections. */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* Every libcurl knows CURLOPT_PROTOCOLS. Its successor would need 7.85 at run time. */
#define CURL_DISABLE_DEPRECATION
#include <curl/curl.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "net/ca_index.h"
#include "net/crypto_error.h"
#include "net/http_pool.h"
#include "net/http_transport.h"

/* curl allocates these for each transfer, and malloc() would map larger ones anew. */
constexpr int UPLOAD_BUFFER_SIZE = 112 << 10;
constexpr int RECEIVE_BUFFER_SIZE = 64 << 10;
constexpr int POLL_MS = 1000;
/* A rate below this many bytes per second counts as a stall. */
constexpr int STALL_BYTES = 128;
/*
 * Smaller bodies are sent without Expect: 100-continue, which costs a round trip. That includes
 * the manifest of a small commit, which carries up to 128 KiB in base64.
 */
constexpr int ASK_FIRST_SIZE = 512 << 10;

/*
 * When to send Expect: 100-continue. Without it, the error reply of a server that refuses early and
 * closes the connection can be lost, and only the retry gets it.
 */
enum expect_policy {
	EXPECT_LARGE,  /* before large bodies */
	EXPECT_SKIP,   /* a large body has arrived, and none has failed since */
	EXPECT_ALWAYS, /* the last body was cut off */
	EXPECT_NEVER,  /* the server does not support it */
};

struct http_curl {
	struct http_transport base;
	char *ca_bundle, *client_cert, *client_key;
	struct ca_index *ca_index; /* nullptr: libcurl loads the CAs */
	struct http_proxy proxy;
	long connect_timeout_ms, stall_timeout_s, slow_timeout_s, timeout_ms;
	_Atomic enum expect_policy expect_policy;
	_Atomic uint64_t moved_ms;
	struct http_pool pool;
};

/* One request in flight. */
struct exchange {
	const struct http_request *request;
	const struct http_sink *sink;
	struct http_curl *curl;
	bool asks;           /* sends Expect: 100-continue */
	bool got_continue;   /* received 100 Continue */
	unsigned status;     /* of the newest status line */
	size_t sent;         /* bytes of the body that curl has taken */
	size_t header_bytes; /* of the reply */
	int result;          /* from the sink: 1 to stop, or an error */
};

static struct http_curl *curl_of(struct http_transport *base)
{
	return (struct http_curl *)base;
}

/* ---- libcurl callbacks ---- */

static void moved(const struct exchange *exchange)
{
	atomic_store(&exchange->curl->moved_ms, clock_now_ms());
}

/* HTTP/1.1 100 Continue */
static void note_status(struct exchange *exchange, const char *line, size_t size)
{
	constexpr int AT = 9;
	constexpr int DIGITS = 3;
	if (size < AT + DIGITS || memcmp(line, "HTTP/", 5) != 0)
		return;
	exchange->status = 0;
	for (size_t i = AT; i < AT + DIGITS; i++)
		exchange->status = 10 * exchange->status + (unsigned)(line[i] - '0');
	if (exchange->status == 100)
		exchange->got_continue = true;
}

static size_t on_header(char *data, size_t size, size_t count, void *arg)
{
	struct exchange *exchange = arg;
	size *= count;
	moved(exchange);
	note_status(exchange, data, size);
	exchange->header_bytes += size;
	if (exchange->header_bytes > HTTP_HEADER_BYTES_MAX) {
		exchange->result = -EIO;
		return 0;
	}
	exchange->sink->line(exchange->sink->arg, data, size);
	return size;
}

static size_t on_body(char *data, size_t size, size_t count, void *arg)
{
	struct exchange *exchange = arg;
	size *= count;
	if (size == 0)
		return 0;
	moved(exchange);
	exchange->result = exchange->sink->body(exchange->sink->arg, data, size);
	/* Anything but SIZE makes curl end the transfer. */
	return exchange->result == 0 ? size : 0;
}

static size_t on_read(char *data, size_t size, size_t count, void *arg)
{
	struct exchange *exchange = arg;
	size_t left = exchange->request->body_size - exchange->sent;
	size *= count;
	if (size > left)
		size = left;
	if (size)
		memcpy(data, (const char *)exchange->request->body + exchange->sent, size);
	exchange->sent += size;
	moved(exchange);
	return size;
}

/*
 * Prevents curl from silently resending a body after a reused connection died. The first attempt
 * may have taken effect, which the caller must know.
 */
static int on_seek(void *arg, curl_off_t offset, int origin)
{
	const struct exchange *exchange = arg;
	bool untouched = exchange->sent == 0 && offset == 0 && origin == SEEK_SET;
	return untouched ? CURL_SEEKFUNC_OK : CURL_SEEKFUNC_FAIL;
}

/* ---- Options. The first error is sticky, and checked at the end ---- */

struct setup {
	CURL *easy;
	CURLcode code;
};

static void set_long(struct setup *setup, CURLoption option, long value)
{
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, option, value);
}

static void set_text(struct setup *setup, CURLoption option, const char *value)
{
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, option, value);
}

static void set_data(struct setup *setup, CURLoption option, void *value)
{
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, option, value);
}

static void set_upload(struct setup *setup, struct exchange *exchange)
{
	set_long(setup, CURLOPT_UPLOAD, 1);
	set_long(setup, CURLOPT_UPLOAD_BUFFERSIZE, UPLOAD_BUFFER_SIZE);
	set_data(setup, CURLOPT_READDATA, exchange);
	set_data(setup, CURLOPT_SEEKDATA, exchange);
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, CURLOPT_READFUNCTION,
					       (curl_read_callback)on_read);
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, CURLOPT_SEEKFUNCTION,
					       (curl_seek_callback)on_seek);
	if (setup->code == CURLE_OK)
		setup->code = curl_easy_setopt(setup->easy, CURLOPT_INFILESIZE_LARGE,
					       (curl_off_t)exchange->request->body_size);
}

static void set_method(struct setup *setup, struct exchange *exchange)
{
	const char *method = exchange->request->method;
	if (exchange->request->body_size > 0 || strcmp(method, "PUT") == 0)
		set_upload(setup, exchange);
	if (strcmp(method, "PUT") == 0)
		return; /* implied by CURLOPT_UPLOAD */
	if (strcmp(method, "HEAD") == 0)
		set_long(setup, CURLOPT_NOBODY, 1);
	else if (strcmp(method, "GET") == 0)
		set_long(setup, CURLOPT_HTTPGET, 1);
	else
		set_text(setup, CURLOPT_CUSTOMREQUEST, method);
}

static void set_proxy(struct setup *setup, const struct http_proxy *proxy)
{
	set_text(setup, CURLOPT_PROXY, proxy->url); /* "" overrides the environment too */
	if (proxy->url[0] && proxy->login[0])
		set_text(setup, CURLOPT_PROXYUSERPWD, proxy->login);
	if (proxy->bypass[0])
		set_text(setup, CURLOPT_NOPROXY, proxy->bypass);
	/* A proxy's own reply to CONNECT is not S3's. */
	set_long(setup, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1);
}

static void set_connection(struct setup *setup, const struct http_curl *curl)
{
	set_long(setup, CURLOPT_NOSIGNAL, 1);
	set_long(setup, CURLOPT_TCP_NODELAY, 1);
	set_long(setup, CURLOPT_TCP_KEEPALIVE, 1);
	set_long(setup, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1);
	set_long(setup, CURLOPT_FOLLOWLOCATION, 0);
	set_long(setup, CURLOPT_CONNECTTIMEOUT_MS, curl->connect_timeout_ms);
	set_long(setup, CURLOPT_TIMEOUT_MS, curl->timeout_ms);
	set_long(setup, CURLOPT_LOW_SPEED_LIMIT, STALL_BYTES);
	set_long(setup, CURLOPT_LOW_SPEED_TIME, curl->stall_timeout_s);
	set_long(setup, CURLOPT_BUFFERSIZE, RECEIVE_BUFFER_SIZE);
	set_long(setup, CURLOPT_PROTOCOLS, CURLPROTO_HTTP | CURLPROTO_HTTPS);
	/* Do not wait for pending name resolution on cleanup. An older libcurl refuses, and waits. */
	(void)curl_easy_setopt(setup->easy, CURLOPT_QUICK_EXIT, 1L);
	set_proxy(setup, &curl->proxy);

	set_long(setup, CURLOPT_SSLVERSION, CURL_SSLVERSION_TLSv1_2);
	set_long(setup, CURLOPT_SSL_VERIFYPEER, 1);
	set_long(setup, CURLOPT_SSL_VERIFYHOST, 2);
	if (curl->ca_bundle) {
		set_text(setup, CURLOPT_CAINFO, curl->ca_bundle);
		/* Otherwise the system's CA directory is trusted as well. */
		set_text(setup, CURLOPT_CAPATH, nullptr);
	}
	if (curl->client_cert) {
		set_text(setup, CURLOPT_SSLCERT, curl->client_cert);
		set_text(setup, CURLOPT_SSLKEY, curl->client_key);
		/* OpenSSL would ask on the terminal for the password of an encrypted key. */
		set_text(setup, CURLOPT_KEYPASSWD, "");
	}
}

static bool is_https(const char *url)
{
	return strncasecmp(url, "https:", strlen("https:")) == 0;
}

static int connection_setup(const struct http_curl *curl, struct http_connection *connection,
			    struct exchange *exchange, struct curl_slist *headers,
			    struct reterr *err)
{
	curl_easy_reset(connection->easy); /* the connection stays */
	connection->error[0] = '\0';
	struct setup setup = {.easy = connection->easy};
	set_data(&setup, CURLOPT_ERRORBUFFER, connection->error);
	set_text(&setup, CURLOPT_URL, exchange->request->url);
	/* What was signed is what is sent: a path with dots in it stays as it is. */
	set_long(&setup, CURLOPT_PATH_AS_IS, 1);
	set_text(&setup, CURLOPT_USERAGENT, "protofs/" PROTOFS_VERSION);
	set_data(&setup, CURLOPT_HTTPHEADER, headers);
	set_connection(&setup, curl);
	if (exchange->request->may_be_slow && curl->slow_timeout_s > 0)
		set_long(&setup, CURLOPT_LOW_SPEED_TIME, curl->slow_timeout_s);
	if (setup.code == CURLE_OK && curl->ca_index && is_https(exchange->request->url))
		setup.code = ca_index_attach(curl->ca_index, connection->easy);
	set_method(&setup, exchange);
	set_data(&setup, CURLOPT_HEADERDATA, exchange);
	set_data(&setup, CURLOPT_WRITEDATA, exchange);
	if (setup.code == CURLE_OK)
		setup.code = curl_easy_setopt(connection->easy, CURLOPT_HEADERFUNCTION,
					      (curl_write_callback)on_header);
	if (setup.code == CURLE_OK)
		setup.code = curl_easy_setopt(connection->easy, CURLOPT_WRITEFUNCTION,
					      (curl_write_callback)on_body);
	if (setup.code == CURLE_OUT_OF_MEMORY)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	if (setup.code != CURLE_OK)
		return reterr_set(err, -EIO,
				  "libcurl %s refuses an option (%s): protofs needs 7.74 or later, "
				  "with TLS and proxy support",
				  curl_version_info(CURLVERSION_FIRST)->version,
				  curl_easy_strerror(setup.code));
	return 0;
}

/* ---- A request ---- */

/* Runs until the transfer ends or the transport is stopped. */
static int connection_run(struct http_curl *curl, struct http_connection *connection,
			  struct reterr *err, CURLcode *ret)
{
	int running = 1, left;
	locks_assert_may_request();
	CURLMcode code = curl_multi_add_handle(connection->multi, connection->easy);
	if (code == CURLM_OK)
		code = curl_multi_perform(connection->multi, &running);
	while (code == CURLM_OK && running && !atomic_load(&curl->pool.stopped)) {
		code = curl_multi_poll(connection->multi, nullptr, 0, POLL_MS, nullptr);
		if (code == CURLM_OK)
			code = curl_multi_perform(connection->multi, &running);
	}
	const CURLMsg *message = curl_multi_info_read(connection->multi, &left);
	int r = 0;
	if (code != CURLM_OK)
		r = reterr_set(err, code == CURLM_OUT_OF_MEMORY ? -ENOMEM : -EIO, "libcurl: %s",
			       curl_multi_strerror(code));
	else if (running)
		r = reterr_set(err, -ECANCELED, "%s", strerror(ECANCELED));
	else
		*ret = message ? message->data.result : CURLE_RECV_ERROR;
	(void)curl_multi_remove_handle(connection->multi, connection->easy);
	return r;
}

/* Maps a curl error to those of http_transport. */
static int error_of(CURLcode code)
{
	switch ((int)code) {
	case CURLE_COULDNT_RESOLVE_PROXY:
	case CURLE_COULDNT_RESOLVE_HOST:
	case CURLE_COULDNT_CONNECT:
	case CURLE_PARTIAL_FILE:
	case CURLE_OPERATION_TIMEDOUT:
	case CURLE_SSL_CONNECT_ERROR:
	case CURLE_GOT_NOTHING:
	case CURLE_SEND_ERROR:
	case CURLE_RECV_ERROR:
	case CURLE_SEND_FAIL_REWIND:
	case CURLE_SSL_SHUTDOWN_FAILED:
	case CURLE_AGAIN:
		return -EAGAIN;
	case CURLE_PEER_FAILED_VERIFICATION:
	case CURLE_SSL_CACERT_BADFILE:
	case CURLE_SSL_CERTPROBLEM:
	case CURLE_SSL_ISSUER_ERROR:
	case CURLE_SSL_INVALIDCERTSTATUS:
	case CURLE_SSL_CIPHER:
		return -EACCES;
	case CURLE_OUT_OF_MEMORY:
		return -ENOMEM;
	default:
		return -EIO;
	}
}

/* Returns an error if a proxy refused CONNECT, otherwise 0. */
static int check_proxy(const struct http_connection *connection, struct reterr *err)
{
	long status = 0;
	if (curl_easy_getinfo(connection->easy, CURLINFO_HTTP_CONNECTCODE, &status) != CURLE_OK ||
	    status < 300)
		return 0;
	int r = reterr_set(err, status >= 500 ? -EAGAIN : -EACCES,
			   "the proxy refused to connect to the server (HTTP %ld)%s", status,
			   status == 407 || status == 401 ? "; " HTTP_PROXY_ADVICE : "");
	if (err)
		err->answered = true;
	return r;
}

static bool refuses_question(const struct exchange *exchange)
{
	return exchange->asks && exchange->status == 417;
}

/* Adapts the use of Expect: 100-continue to this exchange. */
static void learn(struct http_curl *curl, const struct exchange *exchange, CURLcode code)
{
	const bool arrived = exchange->status >= 200 && exchange->status < 300;
	const enum expect_policy policy = atomic_load(&curl->expect_policy);
	const bool large = exchange->request->body_size >= ASK_FIRST_SIZE;

	if (exchange->request->body_size == 0 || policy == EXPECT_NEVER)
		return;
	if (refuses_question(exchange) || (arrived && exchange->asks && !exchange->got_continue))
		atomic_store(&curl->expect_policy,
			     EXPECT_NEVER); /* curl would wait a second for each */
	else if (arrived && large)
		atomic_store(&curl->expect_policy, EXPECT_SKIP);
	else if (code != CURLE_OK && exchange->sent > 0 && exchange->status < 200)
		atomic_store(&curl->expect_policy, EXPECT_ALWAYS);
	else if (arrived ? policy == EXPECT_ALWAYS : large && policy == EXPECT_SKIP)
		atomic_store(&curl->expect_policy, EXPECT_LARGE);
}

static int check_reply(const struct exchange *exchange, const struct http_connection *connection,
		       CURLcode code, struct reterr *err)
{
	if (refuses_question(exchange))
		return reterr_set(err, -EAGAIN, "the server does not support Expect: 100-continue");
	if (exchange->result == 1)
		return 0;
	if (exchange->result < 0)
		return reterr_set(err, exchange->result, "cannot process the reply");
	int r = code == CURLE_OK ? 0 : check_proxy(connection, err);
	if (r < 0 || code == CURLE_OK)
		return r;
	r = error_of(code);
	const char *text = connection->error[0] ? connection->error : curl_easy_strerror(code);
	if (r == -EACCES)
		return reterr_set(
			err, r, "%s; check the CA bundle, and that this is the right server", text);
	if (code == CURLE_COULDNT_CONNECT && exchange->curl->proxy.url[0])
		return reterr_set(err, r, "%s; the configured proxy is %s", text,
				  exchange->curl->proxy.url);
	/* libcurl also returns this code if OpenSSL cannot create a context. */
	if (r == -ENOMEM && strncmp(text, "SSL", 3) == 0)
		r = -EIO;
	return reterr_set(err, r, "%s", text);
}

/* A session token is among the headers. */
static void free_headers(struct curl_slist **headers)
{
	for (struct curl_slist *at = *headers; at; at = at->next)
		explicit_bzero(at->data, strlen(at->data));
	curl_slist_free_all(*headers);
}

static bool asks_first(struct http_curl *curl, const struct http_request *request)
{
	enum expect_policy expect_policy = atomic_load(&curl->expect_policy);
	return request->body_size > 0 &&
	       (expect_policy == EXPECT_ALWAYS ||
		(expect_policy == EXPECT_LARGE && request->body_size >= ASK_FIRST_SIZE));
}

static int make_headers(const struct http_request *request, bool asks, struct curl_slist **ret)
{
	/* Always set Expect: curl's default differs between versions. */
	*ret = curl_slist_append(nullptr, asks ? "Expect: 100-continue" : "Expect:");
	if (!*ret)
		return -ENOMEM;
	for (size_t i = 0; i < request->header_count; i++) {
		if (!curl_slist_append(*ret, request->headers[i]))
			return -ENOMEM;
	}
	return 0;
}

static int curl_perform(struct http_transport *base, const struct http_request *request,
			const struct http_sink *sink, struct reterr *err)
{
	struct http_curl *curl = curl_of(base);
	CLEANUP(free_headers) struct curl_slist *headers = nullptr;
	struct exchange exchange = {
		.request = request, .sink = sink, .curl = curl, .asks = asks_first(curl, request)};
	struct http_connection *connection = nullptr;
	CURLcode code = CURLE_OK;

	invariant(request->header_count <= HTTP_HEADERS_MAX);
	int r = make_headers(request, exchange.asks, &headers);
	if (r >= 0)
		r = http_pool_take(&curl->pool, &connection);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	r = connection_setup(curl, connection, &exchange, headers, err);
	if (r == 0)
		r = connection_run(curl, connection, err, &code);
	if (r == 0)
		r = check_reply(&exchange, connection, code, err);
	learn(curl, &exchange, code);
	/* The handle must not keep pointers into this stack frame. */
	curl_easy_reset(connection->easy);
	/*
	 * curl_easy_reset() does not clear all that a failed transfer leaves. In libcurl 8.14 a pending
	 * rewind survives it, and every later request without a body then tries to seek in stdin.
	 */
	http_pool_release(&curl->pool, connection, r == 0 && code == CURLE_OK);
	return r;
}

static uint64_t curl_moved_ms(struct http_transport *base)
{
	return atomic_load(&curl_of(base)->moved_ms);
}

static void curl_stop(struct http_transport *base)
{
	http_pool_stop(&curl_of(base)->pool);
}

static void curl_free_transport(struct http_transport *base)
{
	struct http_curl *curl = curl_of(base);
	http_pool_done(&curl->pool);
	ca_index_free(curl->ca_index);
	free(curl->ca_bundle);
	free(curl->client_cert);
	free(curl->client_key);
	explicit_bzero(&curl->proxy, sizeof(curl->proxy));
	free(curl);
}

static const struct http_transport_ops curl_ops = {
	.perform = curl_perform,
	.moved_ms = curl_moved_ms,
	.stop = curl_stop,
	.free = curl_free_transport,
};

static CURLcode global_result;

/* Never undone: other users of curl may be in this process. */
static void global_init(void)
{
	global_result = curl_global_init(CURL_GLOBAL_DEFAULT);
}

/* PATH may be nullptr. False without memory. */
static bool copy_path(const char *path, char **ret)
{
	*ret = path ? strdup(path) : nullptr;
	return *ret || !path;
}

int http_curl_new(const struct http_curl_options *options, struct reterr *err,
		  struct http_transport **ret)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	(void)pthread_once(&once, global_init);
	if (global_result != CURLE_OK)
		return reterr_set(err, -EIO, "libcurl: %s. Most likely %s",
				  curl_easy_strerror(global_result), crypto_strerror(-EIO));

	struct http_curl *curl = calloc(1, sizeof(*curl));
	if (!curl)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	curl->base.ops = &curl_ops;
	if (options->proxy)
		curl->proxy = *options->proxy;
	curl->connect_timeout_ms = (long)options->connect_timeout_ms;
	curl->stall_timeout_s = (long)((options->stall_timeout_ms + 999) / 1000);
	curl->slow_timeout_s = (long)((options->slow_timeout_ms + 999) / 1000);
	curl->timeout_ms = (long)options->timeout_ms;
	http_pool_init(&curl->pool, options->connections_max);
	/* A client's own chain may need any of the CAs. A server's bundle must not vouch for a proxy. */
	const bool indexes = !options->client_cert &&
			     !(options->ca_bundle && is_https(curl->proxy.url));
	if (!copy_path(options->ca_bundle, &curl->ca_bundle) ||
	    !copy_path(options->client_cert, &curl->client_cert) ||
	    !copy_path(options->client_key, &curl->client_key) ||
	    (indexes && ca_index_new(curl->ca_bundle, &curl->ca_index) < 0)) {
		curl_free_transport(&curl->base);
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	}
	*ret = &curl->base;
	return 0;
}
