/* Posts requests to etcd's JSON gateway, and moves to the next endpoint after a failure. */
#include "cluster/coordinator/etcd_client.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cloud/s3/http_transport.h"
#include "cluster/coordinator/etcd_json.h"

enum { PROBE_MS = 5000, PATH_SIZE_MAX = 32 };

struct etcd_client {
	struct etcd_settings settings;
	const char *endpoint; /* the current one, within settings.urls */
	char prefix[ETCD_PREFIX_SIZE];
	struct http_transport *http;
};

/* ---- Settings -------------------------------------------------------------------------------- */

static size_t url_length(const char *url)
{
	return strcspn(url, ",");
}

/* NULL after the last one. */
static const char *next_url(const char *url)
{
	const char *comma = strchr(url, ',');

	return comma ? comma + 1 : NULL;
}

static bool starts_with(const char *text, const char *start)
{
	return strncmp(text, start, strlen(start)) == 0;
}

static int check_url(const char *url, bool has_files, struct reterr *err)
{
	static const char host_characters[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]";
	const bool tls = starts_with(url, "https://");
	const size_t length = url_length(url), scheme = strlen(tls ? "https://" : "http://");

	if (memchr(url, '@', length))
		return reterr_set(err, -EINVAL,
				  "a URL of etcd takes no password: use a client certificate");
	const size_t host =
		tls || starts_with(url, "http://") ? strspn(url + scheme, host_characters) : 0;
	if (host == 0 || scheme + host + (url[scheme + host] == '/') != length)
		return reterr_set(err, -EINVAL,
				  "'%.*s' is not a URL of etcd, such as https://etcd1:2379",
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
		return reterr_set(err, -EINVAL, "--etcd-cert and --etcd-key need each other");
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
			return reterr_set(err, -EACCES, "%s, which etcd's clients need: %s",
					  paths[i], strerror(errno));
	return 0;
}

/* ---- Calls ----------------------------------------------------------------------------------- */

int etcd_client_open(const struct etcd_settings *settings, const struct uuid *cluster,
		     uint64_t timeout_ms, struct reterr *err, struct etcd_client **ret)
{
	const struct http_curl_options options = {
		.ca_bundle = settings->cacert[0] ? settings->cacert : NULL,
		.client_cert = settings->cert[0] ? settings->cert : NULL,
		.client_key = settings->key[0] ? settings->key : NULL,
		.no_proxy = true,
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
	if (r < 0) {
		free(client);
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
	client->http->ops->free(client->http);
	free(client);
}

/* The body tells success from failure: a stream reports its errors with status 200. */
static void ignore_line(void *arg, const char *line, size_t size)
{
	(void)arg;
	(void)line;
	(void)size;
}

static int take_body(void *arg, const void *data, size_t size)
{
	return buf_append(arg, data, size);
}

static int post(struct etcd_client *client, const struct etcd_request *request,
		struct etcd_reply *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = ETCD_BODY_MAX};
	CLEANUP(buf_done) struct buf answer = {.max = ETCD_BODY_MAX};
	const struct http_sink sink = {.arg = &answer, .line = ignore_line, .body = take_body};
	char url[ETCD_URLS_SIZE + PATH_SIZE_MAX];
	size_t length = url_length(client->endpoint);

	length -= client->endpoint[length - 1] == '/';
	(void)snprintf(url, sizeof(url), "%.*s%s", (int)length, client->endpoint,
		       etcd_json_path(request->call));
	if (etcd_json_write(request, client->prefix, &body) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	const struct http_request http = {.method = "POST",
					  .url = url,
					  .headers = {"Content-Type: application/json"},
					  .header_count = 1,
					  .body = body.data,
					  .body_size = body.size};
	int r = client->http->ops->perform(client->http, &http, &sink, err);
	if (r < 0)
		return r;
	if (buf_append_zeros(&answer, 1) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return etcd_json_read(request->call, client->prefix, (const char *)answer.data, ret, err);
}

int etcd_client_call(struct etcd_client *client, const struct etcd_request *request,
		     struct etcd_reply *ret, struct reterr *err)
{
	const char *url = client->endpoint, *next = next_url(url);
	struct reterr cause = {0};

	int r = post(client, request, ret, &cause);
	if (r == 0)
		return 0;
	client->endpoint = next ? next : client->settings.urls;
	if (check_files(&client->settings, err) < 0)
		return -EACCES;
	return reterr_set(err, r, "etcd at %.*s: %.300s", (int)url_length(url), url, cause.text);
}

int etcd_probe(const struct etcd_settings *settings, struct reterr *err)
{
	static const struct etcd_request read_all = {.call = ETCD_TXN};
	struct etcd_client *client = NULL;
	struct etcd_reply *reply = malloc(sizeof(*reply));

	if (!reply)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = etcd_client_open(settings, &(struct uuid){{0}}, PROBE_MS, err, &client);
	for (const char *url = settings->urls; client && url; url = next_url(url)) {
		r = etcd_client_call(client, &read_all, reply, err);
		if (r == 0)
			break;
	}
	etcd_client_close(client);
	free(reply);
	return r;
}
