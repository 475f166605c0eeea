/* Signs and sends one S3 request, and corrects clock skew, region and expired credentials. */
#include "cloud/s3/client.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "net/crypto_error.h"
#include "net/secret.h"

constexpr int URL_MAX = 16 << 10;
constexpr int HEADER_TEXT_MAX = 16
				<< 10; /* of the signed headers: a session token is the longest */
constexpr int AUTHORIZATION_MAX = S3_SESSION_TOKEN_SIZE + 64;
constexpr int RELOAD_MS = 5000; /* between reloads of the credentials file */
constexpr int SKEW_MIN_S = 300; /* a smaller skew does not explain a refusal */
constexpr int CLOCK_LIMIT_S = 1 << 30;

/* Corrections that a call may each make once. */
enum correction {
	CORRECT_CLOCK = 1,
	CORRECT_REGION = 2,
	CORRECT_CREDENTIALS = 4,
	CORRECT_CLOCK_AGAIN = 8, /* a clock may be set in the middle of a call */
};

/* One attempt: its inputs and its reply. */
struct attempt {
	const struct s3_call *call;
	struct s3_client *client;
	/* Of the request */
	char region[S3_REGION_SIZE];
	struct s3_credentials *credentials; /* a reference */
	int64_t time_s;                     /* that was signed */
	const char *payload_sha256;
	/* Of the reply */
	struct s3_headers headers;
	uint64_t received; /* bytes of the body */
	int taken;         /* what TAKE returned last */
	struct buf error;  /* body of an error reply, or of one that may turn out to be an error */
	bool released;     /* TAKE has got the bytes that were held in ERROR */
};

int s3_client_init(struct s3_client *client, struct s3_settings *settings,
		   struct http_transport *transport, const struct clock *clock)
{
	mutex_init(&client->lock, "cloud.s3_client");
	client->settings = *settings;
	int r = s3_chain_is_fetched(&settings->chain)
			? s3_renewer_new(&client->settings.chain, settings->ca_bundle, clock,
					 &client->renewer)
			: 0;
	if (r < 0) {
		mutex_done(&client->lock);
		return r;
	}
	*settings = (struct s3_settings){};
	client->transport = transport;
	client->clock = clock;
	return 0;
}

void s3_client_done(struct s3_client *client)
{
	s3_renewer_free(client->renewer);
	client->transport->ops->free(client->transport);
	s3_settings_done(&client->settings);
	mutex_done(&client->lock);
}

void s3_client_end_backoff(struct s3_client *client)
{
	if (client->renewer)
		s3_renewer_end_backoff(client->renewer);
	mutex_lock(&client->lock);
	client->reload_ms = 0;
	mutex_unlock(&client->lock);
}

static int64_t wall_s(const struct s3_client *client)
{
	return (int64_t)(client->clock->wall_ns(client->clock) / SECOND_NS);
}

/* ---- The reply, as it comes ---- */

static bool is_success(unsigned status)
{
	return status >= 200 && status < 300;
}

static void on_line(void *arg, const char *line, size_t size)
{
	struct attempt *attempt = arg;
	s3_headers_line(&attempt->headers, line, size);
}

/* S3 may send status 200 before it knows the outcome. Only an object's content is never an error. */
static bool may_hold_error(const struct attempt *attempt)
{
	const struct s3_call *call = attempt->call;

	return attempt->headers.status == 200 && !attempt->released &&
	       (!call->take || !call->object[0]);
}

/* Passes the held bytes to TAKE, and returns its result. */
static int release(struct attempt *attempt)
{
	const struct s3_call *call = attempt->call;

	attempt->released = true;
	if (call->take && attempt->error.size > 0)
		attempt->taken = call->take(call->arg, &attempt->headers, attempt->error.data,
					    attempt->error.size);
	return attempt->taken;
}

/* Returns 1 if a complete reply with status 200 is an error document, else 0 or -errno. */
static int find_late_error(struct attempt *attempt, struct reterr *err)
{
	struct s3_xml_error error;

	if (!may_hold_error(attempt) || attempt->error.size == 0)
		return 0;
	int r = s3_xml_error_parse(attempt->error.data, attempt->error.size, &error);
	if (r == 0)
		return 1;
	if (r != -ENOMEM)
		r = release(attempt);
	return r < 0 ? reterr_set(err, r, "cannot process the reply") : 0;
}

static int on_body(void *arg, const void *data, size_t size)
{
	struct attempt *attempt = arg;
	const struct s3_call *call = attempt->call;
	bool is_data = attempt->headers.status == 200 || attempt->headers.status == 206;

	if (is_data && call->take) {
		attempt->received += size;
		if (may_hold_error(attempt)) {
			if (size <= attempt->error.max - attempt->error.size)
				return buf_append(&attempt->error, data, size);
			if (release(attempt) != 0)
				return attempt->taken;
		}
		attempt->taken = call->take(call->arg, &attempt->headers, data, size);
		return attempt->taken;
	}
	/* An error page never reaches the caller, and an oversized one is truncated. */
	if (buf_append(&attempt->error, data, size) == 0)
		return 0;
	return attempt->error.size + size > attempt->error.max ? 1 : -ENOMEM;
}

/* ---- The request ---- */

struct message {
	struct buf url, path, query, host, headers, authorization;
	struct s3_signing signing;
	struct http_request http;
};

static void message_done(struct message *message)
{
	s3_secret_buf_done(&message->url); /* a SAS */
	buf_done(&message->path);
	buf_done(&message->query);
	buf_done(&message->host);
	s3_secret_buf_done(&message->headers); /* the session token */
	s3_secret_buf_done(&message->authorization);
}

static int end_text(struct buf *buf)
{
	return buf_append_zeros(buf, 1);
}

static const char *text_of(const struct buf *buf)
{
	return (const char *)buf->data;
}

/* Host, path and query: encoded once, and then used as they are by signature and URL. */
static int make_address(const struct attempt *attempt, struct message *message)
{
	const struct s3_settings *settings = &attempt->client->settings;
	const struct s3_call *call = attempt->call;
	const struct s3_endpoint *endpoint = &settings->endpoint;

	int r = s3_endpoint_host(endpoint, settings->bucket, attempt->region, &message->host);
	if (r == 0)
		r = end_text(&message->host);
	if (r == 0)
		r = buf_append_text(&message->path, endpoint->path);
	if (r == 0 &&
	    (message->path.size == 0 || message->path.data[message->path.size - 1] != '/'))
		r = buf_append_text(&message->path, "/");
	if (r == 0 && !endpoint->virtual_host)
		r = sigv4_encode(&message->path, settings->bucket, false);
	if (r == 0 && !endpoint->virtual_host && call->object[0])
		r = buf_append_text(&message->path, "/");
	if (r == 0)
		r = sigv4_encode(&message->path, call->object, true);
	if (r == 0)
		r = end_text(&message->path);
	if (r == 0)
		r = sigv4_query(&message->query, call->query, call->query_count);
	return r < 0 ? r : end_text(&message->query);
}

static int make_url(const struct attempt *attempt, struct message *message)
{
	const bool has_query = attempt->call->query_count > 0;
	const bool has_sas = attempt->credentials->kind == S3_CREDENTIALS_SAS;

	int r = has_sas ? s3_secret_buf_init(&message->url, URL_MAX) : 0;
	if (r == 0)
		r = buf_printf(&message->url, "%s://%s%s%s%s",
			       attempt->client->settings.endpoint.tls ? "https" : "http",
			       text_of(&message->host), text_of(&message->path),
			       has_query ? "?" : "", text_of(&message->query));
	if (r == 0 && has_sas)
		r = buf_printf(&message->url, "%s%s", has_query ? "&" : "?",
			       attempt->credentials->token);
	return r < 0 ? r : end_text(&message->url);
}

static int sign(const struct attempt *attempt, struct message *message)
{
	const struct s3_call *call = attempt->call;
	const struct s3_settings *settings = &attempt->client->settings;
	const bool bearer = attempt->credentials->kind == S3_CREDENTIALS_BEARER;
	struct s3_signing *signing = &message->signing;

	*signing = (struct s3_signing){
		.method = call->method,
		.path = text_of(&message->path),
		.query = text_of(&message->query),
		.parameters = call->query,
		.parameter_count = call->query_count,
		.body_size = call->body_size,
		.payload_sha256 = attempt->payload_sha256,
		.credentials = attempt->credentials,
		.account = settings->chain.account,
		.region = attempt->region,
		.time_s = attempt->time_s > 0 ? (uint64_t)attempt->time_s : 0,
	};
	s3_signing_add(signing, "Host", text_of(&message->host));
	for (size_t i = 0; i < call->header_count; i++)
		s3_signing_add(signing, call->headers[i].name, call->headers[i].value);
	int r = bearer ? s3_secret_buf_init(&message->authorization, AUTHORIZATION_MAX) : 0;
	if (r == 0)
		r = s3_dialect_of(settings->service)->sign(signing, &message->authorization);
	if (r == 0 && bearer)
		r = buf_printf(&message->authorization, "Bearer %s", attempt->credentials->token);
	if (r < 0 || message->authorization.size == 0)
		return r;
	r = end_text(&message->authorization);
	s3_signing_add(signing, "Authorization", text_of(&message->authorization));
	return r;
}

/* "Name: value" of each header. */
static int make_lines(struct message *message)
{
	const struct s3_signing *signing = &message->signing;
	size_t at[SIGV4_PAIRS_MAX];
	int r = 0;
	invariant(signing->header_count <= HTTP_HEADERS_MAX);
	/* Reserve everything now: realloc() would leave a copy of the token in freed memory. */
	r = buf_reserve(&message->headers, message->headers.max);
	for (size_t i = 0; i < signing->header_count && r == 0; i++) {
		at[i] = message->headers.size;
		r = buf_printf(&message->headers, "%s: %s", signing->headers[i].name,
			       signing->headers[i].value);
		if (r == 0)
			r = end_text(&message->headers);
	}
	if (r < 0)
		return r;
	for (size_t i = 0; i < signing->header_count; i++)
		message->http.headers[i] = text_of(&message->headers) + at[i];
	message->http.header_count = signing->header_count;
	return 0;
}

static int make_message(struct attempt *attempt, struct message *message)
{
	const struct s3_call *call = attempt->call;
	int r = make_address(attempt, message);
	if (r == 0)
		r = make_url(attempt, message);
	if (r == 0)
		r = sign(attempt, message);
	if (r == 0)
		r = make_lines(message);
	message->http.method = call->method;
	message->http.url = text_of(&message->url);
	message->http.body = call->body;
	message->http.body_size = call->body_size;
	message->http.may_be_slow = call->may_be_slow;
	return r;
}

/* ---- One attempt ---- */

static int take_identity(struct s3_client *client, struct attempt *attempt, struct reterr *err)
{
	struct s3_renewer *renewer = client->renewer;
	int r = renewer ? s3_renewer_get(renewer, err, &attempt->credentials) : 0;
	mutex_lock(&client->lock);
	memcpy(attempt->region, client->settings.region, sizeof(attempt->region));
	if (!renewer)
		attempt->credentials = s3_credentials_ref(client->settings.chain.keys);
	mutex_unlock(&client->lock);
	attempt->time_s = wall_s(client) + atomic_load(&client->skew_s);
	return r;
}

static int cut_short(const struct attempt *attempt, struct reterr *err)
{
	return reterr_set(err, -EAGAIN, "the reply ended after %" PRIu64 " of %" PRIu64 " bytes",
			  attempt->received, attempt->headers.length);
}

static int check_length(const struct attempt *attempt, struct reterr *err)
{
	const struct s3_headers *headers = &attempt->headers;
	if (!attempt->call->take || attempt->taken == 1 || headers->status == 204)
		return 0;
	if (headers->has_length && !headers->chunked)
		return attempt->received == headers->length ? 0 : cut_short(attempt, err);
	if (headers->chunked)
		return 0;
	return reterr_set(err, -EIO, "the reply has no length, so it may be truncated");
}

/* Returns 0 on success, 1 for an error reply, or -errno. */
static int perform(struct attempt *attempt, struct reterr *err)
{
	struct s3_client *client = attempt->client;
	const struct s3_call *call = attempt->call;
	CLEANUP(message_done)
	struct message message = {
		.url = {.max = URL_MAX},
		.path = {.max = URL_MAX},
		.query = {.max = URL_MAX},
		.host = {.max = URL_MAX},
		.headers = {.max = HEADER_TEXT_MAX},
		.authorization = {.max = AUTHORIZATION_MAX},
	};
	const struct http_sink sink = {.arg = attempt, .line = on_line, .body = on_body};

	int r = make_message(attempt, &message);
	if (r < 0)
		return reterr_set(err, r, "cannot build the request: %s", crypto_strerror(r));
	if (call->begin)
		call->begin(call->arg);
	s3_headers_init(&attempt->headers);
	(void)atomic_fetch_add(&client->requests[call->kind], 1);
	r = client->transport->ops->perform(client->transport, &message.http, &sink, err);
	(void)atomic_fetch_add(&client->bytes_received, attempt->received);
	if (r < 0)
		return r;
	if (attempt->headers.status == 0)
		return reterr_set(err, -EIO, "the server's reply is not HTTP");
	r = is_success(attempt->headers.status) ? find_late_error(attempt, err) : 1;
	if (r != 0)
		return r;
	(void)atomic_fetch_add(&client->bytes_sent, call->body_size);
	return check_length(attempt, err);
}

/* ---- Corrections ---- */

static bool correct_clock(const struct attempt *attempt, const struct s3_error *error)
{
	struct s3_client *client = attempt->client;
	int64_t date_s = (int64_t)attempt->headers.date_s;
	int64_t off_s = date_s - attempt->time_s;
	bool said = s3_error_is(error, "RequestTimeTooSkewed") ||
		    s3_error_is(error, "RequestExpired");
	/* A reply to HEAD has no body to say so, and Azure has no code for it. */
	bool silent = error->status == 403 &&
		      (error->code[0] == '\0' || attempt->headers.error_code[0]) &&
		      (off_s > SKEW_MIN_S || off_s < -SKEW_MIN_S);
	if (date_s == 0 || !(said || silent) || off_s == 0)
		return false;
	int64_t skew_s = date_s - wall_s(client);
	if (skew_s > CLOCK_LIMIT_S || skew_s < -CLOCK_LIMIT_S)
		return false;
	atomic_store(&client->skew_s, skew_s);
	return true;
}

static bool correct_region(const struct attempt *attempt, const struct s3_error *error)
{
	struct s3_client *client = attempt->client;
	bool refused = error->status == 301 || error->status == 307 || error->status == 400 ||
		       error->status == 403;
	if (!refused || !error->region[0] || strcmp(error->region, attempt->region) == 0)
		return false;
	mutex_lock(&client->lock);
	memcpy(client->settings.region, error->region, sizeof(client->settings.region));
	mutex_unlock(&client->lock);
	return true;
}

static bool credentials_refused(const struct s3_call *call, const struct s3_error *error)
{
	static const char *const codes[] = {
		"ExpiredToken",         "InvalidAccessKeyId",    "InvalidToken",
		"TokenRefreshRequired", "SignatureDoesNotMatch", "InvalidSecurity",
		"AuthenticationFailed", "AuthorizationFailure",  "InvalidAuthenticationInfo"};
	for (size_t i = 0; i < ARRAY_SIZE(codes); i++) {
		if (s3_error_is(error, codes[i]))
			return true;
	}
	/* A 403 to a HEAD may mean a missing key. read.c asks again, for a reply with a code. */
	const bool is_head = strcmp(call->method, "HEAD") == 0;
	return error->status == 401 ||
	       (!error->code[0] && (error->status == 400 || (error->status == 403 && !is_head)));
}

/* Whether a reload of the credentials is due. If so, the caller must do it. */
static bool reload_due(struct s3_client *client)
{
	uint64_t now_ms = client->clock->now_ms(client->clock);
	mutex_lock(&client->lock);
	bool due = now_ms >= client->reload_ms;
	if (due)
		client->reload_ms = now_ms + RELOAD_MS;
	mutex_unlock(&client->lock);
	return due;
}

static bool correct_credentials(const struct attempt *attempt, const struct s3_error *error)
{
	struct s3_client *client = attempt->client;
	struct s3_credentials *fresh = nullptr;
	if (!credentials_refused(attempt->call, error))
		return false;
	if (client->renewer)
		return s3_renewer_replace(client->renewer, attempt->credentials);
	if (!client->settings.chain.source.again)
		return false;
	/* If the file is unreadable, keep the old keys. */
	if (reload_due(client) &&
	    s3_source_read(&client->settings.chain.source, nullptr, &fresh) < 0)
		fresh = nullptr;

	mutex_lock(&client->lock);
	struct s3_credentials *old = nullptr;
	if (fresh && !s3_credentials_equal(fresh, client->settings.chain.keys)) {
		old = client->settings.chain.keys;
		client->settings.chain.keys = fresh;
		fresh = nullptr;
	}
	/* Another thread may have reloaded them since this attempt began. */
	bool changed = client->settings.chain.keys != attempt->credentials;
	mutex_unlock(&client->lock);
	s3_credentials_unref(old);
	s3_credentials_unref(fresh);
	return changed;
}

/* Returns the correction that was applied, or 0. DONE are those already tried. */
static unsigned correct(const struct attempt *attempt, const struct s3_error *error, unsigned done)
{
	if (!(done & CORRECT_CLOCK) && correct_clock(attempt, error))
		return CORRECT_CLOCK;
	if (!(done & CORRECT_CLOCK_AGAIN) && correct_clock(attempt, error))
		return CORRECT_CLOCK_AGAIN;
	if (!(done & CORRECT_REGION) && correct_region(attempt, error))
		return CORRECT_REGION;
	if (!(done & CORRECT_CREDENTIALS) && correct_credentials(attempt, error))
		return CORRECT_CREDENTIALS;
	return 0;
}

/* ---- A call ---- */

/* Removes the credentials from a server's error message. */
static void redact(const struct attempt *attempt, struct s3_error *error)
{
	const struct s3_credentials *used = attempt->credentials;
	/* A reason may well name the other fields of a SAS, such as its expiry. */
	const struct slice token = used->kind == S3_CREDENTIALS_SAS
					   ? s3_azure_sas_field(used->token, "sig")
					   : slice_of_text(used->token);
	if (s3_secret_is_quoted(token, error->message) ||
	    s3_secret_is_quoted(slice_of_text(used->secret), error->message))
		error->message[0] = '\0';
	if (attempt->credentials->kind == S3_CREDENTIALS_SAS)
		error->location[strcspn(error->location, "?")] = '\0';
}

static const char *verb_of(const struct s3_call *call)
{
	return call->verb ? call->verb : call->method;
}

static int name_failure(const struct s3_call *call, int r, const struct reterr *details,
			struct reterr *err)
{
	(void)reterr_set(err, r, "%s %.160s: %s", verb_of(call), call->what, details->text);
	if (err) {
		err->answered = details->answered;
		err->retry_after_ms = details->retry_after_ms;
	}
	return r;
}

static void bucket_seen(struct s3_client *client)
{
	atomic_store(&client->bucket_seen_ms, client->clock->now_ms(client->clock));
}

/* Returns 0 on success, 1 for an error reply (see ERROR), or -errno. */
static int try_once(struct attempt *attempt, struct s3_error *error, struct reterr *err)
{
	const struct s3_call *call = attempt->call;
	struct reterr details = {};
	int r = take_identity(attempt->client, attempt, &details);
	if (r == 0)
		r = perform(attempt, &details);
	if (r < 0)
		return name_failure(call, r, &details, err);
	if (r == 0) {
		bucket_seen(attempt->client);
		return 0;
	}
	r = s3_error_from(
		&attempt->headers, attempt->error.data, attempt->error.size,
		(uint64_t)(wall_s(attempt->client) + atomic_load(&attempt->client->skew_s)), error);
	if (r < 0)
		return reterr_set(err, r, "%s %.160s: %s", verb_of(call), call->what, strerror(-r));
	redact(attempt, error);
	error->meanings = s3_dialect_of(attempt->client->settings.service)->errors;
	error->fixed_keys = !attempt->client->renewer &&
			    !attempt->client->settings.chain.source.again;
	if (s3_error_is(error, "NoSuchKey"))
		bucket_seen(attempt->client);
	if (s3_error_is(error, "NoSuchBucket"))
		(void)snprintf(error->message, sizeof(error->message),
			       "bucket \"%s\" does not exist", attempt->client->settings.bucket);
	return 1;
}

/* PAYLOAD is the value of x-amz-content-sha256. */
static int send_call(struct s3_client *client, const struct s3_call *call, const char *payload,
		     struct s3_headers *ret_headers, struct s3_error *ret_error, struct reterr *err)
{
	unsigned done = 0;
	int r;

	*ret_error = (struct s3_error){};
	for (;;) {
		struct attempt attempt = {
			.call = call,
			.client = client,
			.error = {.max = S3_ERROR_SIZE_MAX},
			.payload_sha256 = payload,
		};
		r = try_once(&attempt, ret_error, err);
		unsigned correction = r == 1 ? correct(&attempt, ret_error, done) : 0;
		*ret_headers = attempt.headers;
		s3_credentials_unref(attempt.credentials);
		buf_done(&attempt.error);
		if (correction == 0)
			break;
		done |= correction;
	}
	return r == 1 ? s3_error_render(ret_error, verb_of(call), call->what, err) : r;
}

/* ---- The body's hash ---- */

static int send_hashed(struct s3_client *client, const struct s3_call *call,
		       struct s3_headers *ret_headers, struct s3_error *ret_error,
		       struct reterr *err)
{
	char payload[SIGV4_SHA256_TEXT_SIZE];

	*ret_error = (struct s3_error){};
	int r = sigv4_sha256(call->body_size ? call->body : "", call->body_size, payload);
	if (r < 0)
		return reterr_set(err, r, "%s %.160s: %s", verb_of(call), call->what,
				  crypto_strerror(r));
	return send_call(client, call, payload, ret_headers, ret_error, err);
}

/*
 * SHA-256 is the largest cost of uploading a block, on both ends. The signed checksum detects
 * corruption, so SHA-256 is needed only against tampering on a network without TLS.
 */
static bool may_skip_sha256(struct s3_client *client, const struct s3_call *call)
{
	constexpr int SIZE_MIN = 1 << 20;
	const struct s3_endpoint *endpoint = &client->settings.endpoint;

	return call->has_checksum && call->body_size >= SIZE_MIN &&
	       (endpoint->tls || endpoint->loopback) && !atomic_load(&client->needs_sha256);
}

/* A bucket policy can demand SHA-256. Servers have no common error code for that. */
static bool may_demand_sha256(int r, const struct s3_error *error)
{
	if (r == -EAGAIN)
		return s3_error_is(error, "XAmzContentSHA256Mismatch");
	return r < 0 && r != -ENOSPC &&
	       (error->status == 400 || error->status == 403 || error->status == 501);
}

int s3_client_call(struct s3_client *client, const struct s3_call *call,
		   struct s3_headers *ret_headers, struct s3_error *ret_error, struct reterr *err)
{
	if (!s3_dialect_of(client->settings.service)->signs_body)
		return send_call(client, call, nullptr, ret_headers, ret_error, err);
	if (!may_skip_sha256(client, call))
		return send_hashed(client, call, ret_headers, ret_error, err);
	int r = send_call(client, call, "UNSIGNED-PAYLOAD", ret_headers, ret_error, err);
	if (!may_demand_sha256(r, ret_error))
		return r;
	if (err)
		*err = (struct reterr){};
	r = send_hashed(client, call, ret_headers, ret_error, err);
	if (r == 0)
		atomic_store(&client->needs_sha256, true);
	return r;
}
