/* Runs a chain of providers, and has the I/O that they share. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/text/utf8.h"
#include "cloud/s3/providers/login.h"
#include "net/secret.h"

void s3_reply_done(struct s3_reply *reply)
{
	s3_secret_buf_done(&reply->body);
}

static void on_line(void *arg, const char *line, size_t size)
{
	struct s3_reply *reply = arg;
	s3_headers_line(&reply->headers, line, size);
}

static int on_body(void *arg, const void *data, size_t size)
{
	struct s3_reply *reply = arg;
	if (size > S3_DOCUMENT_SIZE_MAX - reply->body.size)
		return -EFBIG;
	return buf_append(&reply->body, data, size);
}

int s3_fetch_http(struct http_transport *transport, const struct http_request *request,
		  const char *who, struct reterr *err, struct s3_reply *ret)
{
	const struct http_sink sink = {.arg = ret, .line = on_line, .body = on_body};
	struct reterr cause = {};

	s3_reply_done(ret);
	s3_headers_init(&ret->headers);
	if (s3_secret_buf_init(&ret->body, S3_DOCUMENT_SIZE_MAX + 1) < 0)
		return reterr_set(err, -ENOMEM, "%s: %s", who, strerror(ENOMEM));
	int r = transport->ops->perform(transport, request, &sink, &cause);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", who,
				  r == -EFBIG ? "the reply has more than 64 KiB" : cause.text);
	ret->body.data[ret->body.size] = '\0';
	return 0;
}

int s3_fetch_metadata(const struct s3_fetch *fetch, const struct http_request *request,
		      const char *who, struct reterr *err, struct s3_reply *ret)
{
	constexpr int ATTEMPTS = 3;
	constexpr int PAUSE_MS = 300;

	for (int attempt = 1;; attempt++) {
		const int r = s3_fetch_http(fetch->metadata, request, who, err, ret);
		if (r < 0 || ret->headers.status != 404 || attempt == ATTEMPTS)
			return r;
		(void)poll(nullptr, 0, attempt * PAUSE_MS);
	}
}

int s3_fetch_form(const struct sigv4_pair *fields, size_t count, struct buf *ret)
{
	constexpr int FORM_SIZE_MAX = 4 * S3_DOCUMENT_SIZE_MAX; /* escaping triples a token */

	int r = s3_secret_buf_init(ret, FORM_SIZE_MAX);
	for (size_t i = 0; i < count && r == 0; i++) {
		if (!fields[i].value || !fields[i].value[0])
			continue;
		r = buf_printf(ret, "%s%s=", ret->size ? "&" : "", fields[i].name);
		if (r == 0)
			r = sigv4_encode(ret, fields[i].value, false);
	}
	return r;
}

int s3_fetch_status_error(unsigned status)
{
	return status >= 500 || status == 408 || status == 429 ? -EAGAIN : -EACCES;
}

int s3_fetch_token_file(const char *path, struct reterr *err, struct buf *ret)
{
	size_t size = 0;
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	int r = fd < 0 ? -errno : s3_secret_buf_init(ret, S3_DOCUMENT_SIZE_MAX + 1);
	if (r == 0)
		r = fd_read_at(fd, ret->data, S3_DOCUMENT_SIZE_MAX, 0, &size);
	if (r < 0)
		return reterr_set(err, r, "cannot read the credentials in %.200s: %s", path,
				  strerror(-r));
	ret->size = size;
	if (size == S3_DOCUMENT_SIZE_MAX)
		return reterr_set(err, -EACCES, "the token file %.200s is too large", path);
	while (size > 0 && ret->data[size - 1] <= ' ')
		size--;
	struct slice token = {.data = ret->data, .size = size};
	r = utf8_read(&token, path, -EACCES, err);
	if (r < 0)
		return r;
	memmove(ret->data, token.data, token.size);
	ret->data[token.size] = '\0';
	return token.size > 0 ? 0
			      : reterr_set(err, -EAGAIN, "the token file %.200s is empty", path);
}

/* RET is nullptr for a web identity, which has no keys. */
static int fetch_origin(const struct s3_fetch *fetch, struct reterr *err,
			struct s3_credentials **ret)
{
	const struct s3_chain *chain = fetch->chain;
	if (chain->origin == S3_ORIGIN_WEB_IDENTITY)
		return 0;
	if (chain->origin == S3_ORIGIN_KEYS && chain->lifetime.in_file && chain->role_count == 0)
		return s3_source_read(&chain->source, err, ret);
	if (chain->origin == S3_ORIGIN_KEYS) {
		/* The keys may have been rotated. If their file is unreadable, try the old ones. */
		if (!chain->source.again || s3_source_read(&chain->source, nullptr, ret) < 0)
			*ret = s3_credentials_ref(chain->keys);
		return 0;
	}
	if (s3_credentials_new(ret) < 0)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	if (chain->origin == S3_ORIGIN_LOGIN)
		return s3_login_fetch(fetch, err, *ret);
	if (chain->origin == S3_ORIGIN_CLI)
		return s3_cli_fetch(fetch, S3_CLI_AWS, chain->lifetime.login, err, *ret);
	if (chain->origin == S3_ORIGIN_PROCESS)
		return s3_process_fetch(fetch, err, *ret);
	return chain->origin == S3_ORIGIN_CONTAINER ? s3_container_fetch(fetch, err, *ret)
						    : s3_instance_fetch(fetch, err, *ret);
}

int s3_fetch_credentials(const struct s3_fetch *fetch, struct reterr *err,
			 struct s3_credentials **ret)
{
	struct s3_credentials *held = nullptr;
	int r = fetch_origin(fetch, err, &held);
	for (unsigned i = fetch->chain->role_count; i > 0 && r == 0; i--) {
		struct s3_credentials *assumed = nullptr;
		r = s3_credentials_new(&assumed) < 0
			    ? reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM))
			    : s3_sts_assume(fetch, &fetch->chain->roles[i - 1], held, err, assumed);
		if (held && assumed)
			assumed->end_s = held->end_s;
		s3_credentials_unref(held);
		held = assumed;
	}
	if (r < 0) {
		s3_credentials_unref(held);
		return r;
	}
	*ret = held;
	return 0;
}
