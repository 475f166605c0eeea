/*
 * Posts requests to etcd's JSON gateway, and moves to the next endpoint after a failure. It logs in
 * only when etcd asks for a token, so authentication can be enabled and disabled while a cluster runs.
 */
#include "cluster/coordinator/etcd_client.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/io.h"
#include "base/text/utf8.h"
#include "cluster/coordinator/etcd_json.h"
#include "cluster/coordinator/outage.h"
#include "net/http_transport.h"
#include "net/secret.h"

constexpr int PROBE_MS = 5000;
constexpr int LOGIN_MS = 5000; /* etcd hashes the password with bcrypt, which is slow on purpose */
constexpr int LOGIN_AGAIN_MS = 2000; /* after a refusal, for the same reason */
constexpr int PASSWORD_SIZE_MAX = 1024;
constexpr int LOGIN_SIZE_MAX = 8 * (PASSWORD_SIZE_MAX + ETCD_USER_SIZE); /* with JSON's escapes */
constexpr int PATH_SIZE_MAX = 32;

struct etcd_client {
	struct etcd_settings settings;
	const char *endpoint; /* the current one, within settings.urls */
	char prefix[ETCD_PREFIX_SIZE];
	struct http_transport *http;
	struct http_transport *login_http; /* with a longer timeout; nullptr without a user */
	char token[ETCD_TOKEN_SIZE];       /* or empty */
	struct reterr refusal;             /* of the last login */
	uint64_t refused_until_ms;
};

/* ---- Settings -------------------------------------------------------------------------------- */

static size_t url_length(const char *url)
{
	return strcspn(url, ",");
}

/* nullptr after the last one. */
static const char *next_url(const char *url)
{
	const char *comma = strchr(url, ',');

	return comma ? comma + 1 : nullptr;
}

static int check_url(const char *url, bool has_files, struct reterr *err)
{
	static const char host_characters[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]";
	const bool tls = text_after(url, "https://");
	const size_t length = url_length(url), scheme = strlen(tls ? "https://" : "http://");

	if (memchr(url, '@', length))
		return reterr_set(err, -EINVAL,
				  "an etcd URL cannot contain a password: use --etcd-user and "
				  "--etcd-password-file");
	const size_t host =
		tls || text_after(url, "http://") ? strspn(url + scheme, host_characters) : 0;
	if (host == 0 || scheme + host + (url[scheme + host] == '/') != length)
		return reterr_set(err, -EINVAL,
				  "'%.*s' is not an etcd URL, such as https://etcd1:2379",
				  (int)length, url);
	if (has_files && !tls)
		return reterr_set(err, -EINVAL, "certificates need https://, not '%.*s'",
				  (int)length, url);
	return 0;
}

int etcd_settings_check(const struct etcd_settings *settings, struct reterr *err)
{
	int r = 0;

	if (!settings->cert[0] != !settings->key[0])
		return reterr_set(err, -EINVAL, "--etcd-cert and --etcd-key must be used together");
	if (!settings->user[0] != !settings->password_file[0])
		return reterr_set(err, -EINVAL,
				  "--etcd-user and --etcd-password-file must be used together");
	for (const char *url = settings->urls; r == 0 && url; url = next_url(url))
		r = check_url(url, settings->cacert[0] || settings->cert[0], err);
	return r;
}

/* libcurl's own messages do not say why it cannot use a file. */
static int check_files(const struct etcd_settings *settings, struct reterr *err)
{
	const char *const paths[] = {settings->cacert, settings->cert, settings->key};

	for (size_t i = 0; i < ARRAY_SIZE(paths); i++)
		if (paths[i][0] && access(paths[i], R_OK) < 0)
			return reterr_set(
				err, -EACCES,
				"cannot access %s, which is needed to connect to etcd: %s",
				paths[i], strerror(errno));
	return 0;
}

/*
 * RET is the one line of FILE, without a byte-order mark. No message has the path, which may be a
 * password that was given in its place.
 */
static int read_password(const char *path, struct buf *file, struct slice *ret, struct reterr *err)
{
	int r = buf_reserve(file, file->max); /* growth would leave copies behind */
	if (r == 0)
		r = io_read_file(AT_FDCWD, path, file);
	if (r < 0)
		return reterr_set(err, -EACCES, "cannot read --etcd-password-file: %s",
				  strerror(-r));
	struct slice text = buf_slice(file);
	r = utf8_read(&text, "--etcd-password-file", -EACCES, err);
	if (r < 0)
		return r;
	text = utf8_trim(text);
	if (text.size == 0 || memchr(text.data, '\n', text.size) || !utf8_valid(text, nullptr))
		return reterr_set(err, -EACCES, "--etcd-password-file must hold one line of UTF-8");
	*ret = text;
	return 0;
}

static int write_login(const struct etcd_settings *settings, struct buf *out, struct reterr *err)
{
	CLEANUP(s3_secret_buf_done) struct buf file = {.max = PASSWORD_SIZE_MAX};
	struct slice password = {};

	int r = read_password(settings->password_file, &file, &password, err);
	if (r == 0 && (buf_reserve(out, out->max) < 0 ||
		       etcd_json_write_login(settings->user, password, out) < 0))
		return reterr_set(err, -ENOMEM, "out of memory");
	return r;
}

/* ---- Calls ----------------------------------------------------------------------------------- */

int etcd_client_open(const struct etcd_settings *settings, const struct uuid *cluster,
		     uint64_t timeout_ms, struct reterr *err, struct etcd_client **ret)
{
	struct http_curl_options options = {
		.ca_bundle = settings->cacert[0] ? settings->cacert : nullptr,
		.client_cert = settings->cert[0] ? settings->cert : nullptr,
		.client_key = settings->key[0] ? settings->key : nullptr,
		.timeout_ms = timeout_ms,
		.connections_max = 1,
	};
	char text[UUID_TEXT_LENGTH + 1];

	int r = etcd_settings_check(settings, err);
	if (r < 0)
		return r;
	struct etcd_client *client = calloc(1, sizeof(*client));
	if (!client)
		return reterr_set(err, -ENOMEM, "out of memory");
	r = http_curl_new(&options, err, &client->http);
	options.timeout_ms = timeout_ms > LOGIN_MS ? timeout_ms : LOGIN_MS;
	if (r == 0 && settings->user[0])
		r = http_curl_new(&options, err, &client->login_http);
	if (r < 0) {
		etcd_client_close(client);
		return r;
	}
	client->settings = *settings;
	client->endpoint = client->settings.urls;
	(void)snprintf(client->prefix, sizeof(client->prefix), "/protofs/%s/",
		       uuid_format(cluster, text));
	*ret = client;
	return 0;
}

void etcd_client_close(struct etcd_client *client)
{
	if (!client)
		return;
	if (client->http)
		client->http->ops->free(client->http);
	if (client->login_http)
		client->login_http->ops->free(client->login_http);
	explicit_bzero(client->token, sizeof(client->token));
	free(client);
}

/* The body tells success from failure: a stream reports its errors with status 200. */
static void ignore_line(void *, const char *, size_t)
{
}

static int take_body(void *arg, const void *data, size_t size)
{
	return buf_append(arg, data, size);
}

/* Appends the reply, and a NUL, to ANSWER. */
static int post(const struct etcd_client *client, struct http_transport *transport,
		const char *path, const struct buf *body, struct buf *answer, struct reterr *err)
{
	const struct http_sink sink = {.arg = answer, .line = ignore_line, .body = take_body};
	char url[ETCD_URLS_SIZE + PATH_SIZE_MAX];
	char authorization[sizeof("Authorization: ") + ETCD_TOKEN_SIZE];
	size_t length = url_length(client->endpoint);

	length -= client->endpoint[length - 1] == '/';
	(void)snprintf(url, sizeof(url), "%.*s%s", (int)length, client->endpoint, path);
	(void)snprintf(authorization, sizeof(authorization), "Authorization: %s", client->token);
	const struct http_request http = {
		.method = "POST",
		.url = url,
		.headers = {"Content-Type: application/json", authorization},
		.header_count = client->token[0] ? 2 : 1,
		.body = body->data,
		.body_size = body->size};
	int r = transport->ops->perform(transport, &http, &sink, err);
	if (r == 0 && buf_append_zeros(answer, 1) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return r;
}

static int ask(struct etcd_client *client, const struct etcd_request *request,
	       struct etcd_reply *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = ETCD_BODY_MAX};
	CLEANUP(buf_done) struct buf answer = {.max = ETCD_BODY_MAX};

	if (etcd_json_write(request, client->prefix, &body) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = post(client, client->http, etcd_json_path(request->call), &body, &answer, err);
	if (r < 0)
		return r;
	return etcd_json_read(request->call, client->prefix, (const char *)answer.data, ret, err);
}

/* Reads the password each time, so that a new one needs no restart. */
static int log_in(struct etcd_client *client, struct reterr *err)
{
	CLEANUP(s3_secret_buf_done) struct buf body = {.max = LOGIN_SIZE_MAX};
	CLEANUP(s3_secret_buf_done) struct buf answer = {.max = ETCD_BODY_MAX};

	client->token[0] = '\0';
	if (clock_now_ms() < client->refused_until_ms) {
		*err = client->refusal;
		return -EPERM;
	}
	int r = write_login(&client->settings, &body, err);
	if (r == 0)
		r = post(client, client->login_http, ETCD_LOGIN_PATH, &body, &answer, err);
	if (r == 0)
		r = etcd_json_read_login((const char *)answer.data, client->token, err);
	if (r == -EPERM) {
		client->refusal = *err;
		client->refused_until_ms = clock_now_ms() + LOGIN_AGAIN_MS;
	}
	return r;
}

/* A server that was restored from a backup does not answer a request with a later token. */
static void move_on(struct etcd_client *client)
{
	const char *next = next_url(client->endpoint);

	client->endpoint = next ? next : client->settings.urls;
	client->token[0] = '\0';
}

int etcd_client_call(struct etcd_client *client, const struct etcd_request *request,
		     struct etcd_reply *ret, struct reterr *err)
{
	const char *url = client->endpoint;
	struct reterr cause = {};

	int r = ask(client, request, ret, &cause);
	if (client->login_http && (r == -ENOKEY || (r == -EPERM && !client->token[0]))) {
		r = log_in(client, &cause);
		if (r == 0)
			r = ask(client, request, ret, &cause);
	}
	if (r == 0)
		return 0;
	const bool needs_user = r == -ENOKEY && !client->login_http;
	if (r != -ENOSPC && r != -EPERM && !needs_user)
		move_on(client);
	if (check_files(&client->settings, err) < 0)
		return -EACCES;
	return reterr_set(err, r, "etcd at %.*s: %s%s", (int)url_length(url), url, cause.text,
			  needs_user ? ". It requires --etcd-user and --etcd-password-file" : "");
}

int etcd_probe(const struct etcd_settings *settings, struct reterr *err)
{
	CLEANUP(s3_secret_buf_done) struct buf login = {.max = LOGIN_SIZE_MAX};
	struct etcd_request probe = {};
	struct etcd_client *client = nullptr;
	struct etcd_reply *reply = malloc(sizeof(*reply));

	if (!reply)
		return reterr_set(err, -ENOMEM, "out of memory");
	outage_make_probe(&probe);
	/* etcd may ask for the password only later. */
	int r = settings->user[0] ? write_login(settings, &login, err) : 0;
	if (r == 0)
		r = etcd_client_open(settings, &(struct uuid){{}}, PROBE_MS, err, &client);
	for (const char *url = settings->urls; client && url; url = next_url(url)) {
		r = etcd_client_call(client, &probe, reply, err);
		if (r == 0)
			break;
	}
	etcd_client_close(client);
	free(reply);
	return r;
}
