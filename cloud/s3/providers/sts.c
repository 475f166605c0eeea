/* Assumes a role at the Security Token Service: AssumeRole and AssumeRoleWithWebIdentity. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cloud/s3/providers/provider.h"
#include "cloud/s3/sigv4.h"
#include "cloud/s3/xml.h"
#include "net/crypto_error.h"
#include "net/secret.h"

#include "base/clock.h"

#define FORM "application/x-www-form-urlencoded; charset=utf-8"

constexpr int LINES_SIZE_MAX = 16 << 10;
constexpr int SKEW_MIN_S = 300; /* a smaller skew does not explain a refusal */

struct assumption {
	const struct s3_fetch *fetch;
	const struct s3_credentials *caller; /* nullptr: TOKEN is the identity */
	char who[256];                       /* starts each message */
	struct buf token, form;
	struct s3_reply reply;
};

static void assumption_done(struct assumption *assumption)
{
	s3_secret_buf_done(&assumption->token);
	s3_secret_buf_done(&assumption->form);
	s3_reply_done(&assumption->reply);
}

static int make_form(struct assumption *assumption, const struct s3_role *role, uint64_t now_s)
{
	char session[40];
	(void)snprintf(session, sizeof(session), "protofs-%" PRIu64, now_s);
	const struct sigv4_pair fields[] = {
		{"Action", assumption->caller ? "AssumeRole" : "AssumeRoleWithWebIdentity"},
		{"Version", "2011-06-15"},
		{"RoleArn", role->arn},
		{"RoleSessionName", role->session[0] ? role->session : session},
		{"ExternalId", role->external_id},
		{"DurationSeconds", role->duration},
		{"WebIdentityToken", assumption->caller ? "" : (char *)assumption->token.data},
	};
	return s3_fetch_form(fields, ARRAY_SIZE(fields), &assumption->form);
}

/* Adds the signed headers to REQUEST. LINES holds their text, and never moves. */
static int sign(const struct assumption *assumption, uint64_t time_s, struct buf *lines,
		struct http_request *request)
{
	const struct s3_chain *chain = assumption->fetch->chain;
	const struct s3_credentials *caller = assumption->caller;
	char date[SIGV4_DATE_SIZE] = "", payload[SIGV4_SHA256_TEXT_SIZE] = "";
	const struct sigv4_pair headers[] = {
		{"Content-Type", FORM},
		{"Host", chain->sts.host},
		{"x-amz-date", date},
		{"x-amz-security-token", caller->token},
	};
	const struct sigv4_request what = {
		.method = "POST",
		.path = chain->sts.path,
		.query = "",
		.headers = headers,
		.header_count = ARRAY_SIZE(headers) - !caller->token[0],
		.payload_sha256 = payload,
	};
	const struct sigv4_identity identity = {caller->key_id, caller->secret, chain->region,
						"sts", SIGV4_AMAZON};

	int r = s3_secret_buf_init(lines, LINES_SIZE_MAX);
	if (r == 0)
		r = sigv4_date(time_s, date);
	if (r == 0)
		r = sigv4_sha256(request->body, request->body_size, payload);
	request->header_count = 0;
	for (size_t i = 0; i < what.header_count && r == 0; i++) {
		request->headers[request->header_count++] = (char *)lines->data + lines->size;
		r = buf_printf(lines, "%s: %s", headers[i].name, headers[i].value);
		if (r == 0)
			r = buf_append_zeros(lines, 1);
	}
	if (r < 0)
		return r;
	request->headers[request->header_count++] = (char *)lines->data + lines->size;
	r = buf_append_text(lines, "Authorization: ");
	if (r == 0)
		r = sigv4_authorization(&what, &identity, date, lines);
	return r < 0 ? r : buf_append_zeros(lines, 1);
}

static int post(struct assumption *assumption, uint64_t time_s, struct reterr *err)
{
	const struct s3_endpoint *sts = &assumption->fetch->chain->sts;
	CLEANUP(s3_secret_buf_done) struct buf lines = {};
	char url[S3_STS_URL_SIZE];
	s3_endpoint_sts_url(sts, url);
	struct http_request request = {
		.method = "POST",
		.url = url,
		.headers = {"Content-Type: " FORM},
		.header_count = 1,
		.body = assumption->form.data,
		.body_size = assumption->form.size,
	};
	int r = assumption->caller ? sign(assumption, time_s, &lines, &request) : 0;
	if (r < 0)
		return reterr_set(err, r, "%s: %s", assumption->who, crypto_strerror(r));
	return s3_fetch_http(assumption->fetch->sts, &request, assumption->who, err,
			     &assumption->reply);
}

static bool quotes(const char *message, const char *secret)
{
	return s3_secret_is_quoted(slice_of_text(secret), message);
}

static int refusal(const struct assumption *assumption, struct s3_xml_error *error,
		   struct reterr *err)
{
	const struct s3_credentials *caller = assumption->caller;
	const unsigned status = assumption->reply.headers.status;
	const bool secret = caller ? quotes(error->message, caller->secret) ||
					     quotes(error->message, caller->token)
				   : quotes(error->message, (const char *)assumption->token.data);
	if (secret || !s3_is_printable(error->message))
		error->message[0] = '\0';
	if (!s3_is_printable(error->code))
		error->code[0] = '\0';
	/* An expired token is usually about to be replaced in its file. */
	const bool passing = strstr(error->code, "Throttling") || strstr(error->code, "Expired") ||
			     strcmp(error->code, "IDPCommunicationError") == 0;
	const bool denied = strcmp(error->code, "AccessDenied") == 0;
	return reterr_set(err, passing ? -EAGAIN : s3_fetch_status_error(status),
			  "%s: %u %s%s%.160s%s", assumption->who, status, error->code,
			  error->message[0] ? ": " : "", error->message,
			  denied ? "; check the role's trust policy" : "");
}

static int take_reply(const struct assumption *assumption, struct reterr *err,
		      struct s3_credentials *ret)
{
	const struct s3_reply *reply = &assumption->reply;
	struct s3_xml_session session = {.credentials = ret};
	int r = s3_xml_session_parse(reply->body.data, reply->body.size, &session);
	if (reply->headers.status != 200)
		return refusal(assumption, &session.error, err);
	if (r < 0 || !s3_credentials_usable(ret) ||
	    s3_time_parse(session.expiration, &ret->expires_s) < 0)
		return reterr_set(err, r == -ENOMEM ? r : -EACCES,
				  "%s: the reply has no usable credentials; check "
				  "sts_endpoint or AWS_ENDPOINT_URL_STS",
				  assumption->who);
	return 0;
}

int s3_sts_assume(const struct s3_fetch *fetch, const struct s3_role *role,
		  const struct s3_credentials *caller, struct reterr *err,
		  struct s3_credentials *ret)
{
	CLEANUP(assumption_done) struct assumption assumption = {.fetch = fetch, .caller = caller};
	const struct s3_headers *headers = &assumption.reply.headers;
	const uint64_t now_s = fetch->clock->wall_ns(fetch->clock) / SECOND_NS;

	(void)snprintf(assumption.who, sizeof(assumption.who), "assuming %.120s at %.80s",
		       role->arn, fetch->chain->sts.host);
	int r = caller ? 0 : s3_fetch_token_file(fetch->chain->token_file, err, &assumption.token);
	if (r < 0)
		return r;
	r = make_form(&assumption, role, now_s);
	if (r < 0)
		return reterr_set(err, r, "%s: %s", assumption.who, strerror(-r));
	r = post(&assumption, now_s, err);
	/* If this machine's clock is wrong, sign with the server's. */
	if (r == 0 && caller && headers->status / 100 == 4 && headers->date_s != 0 &&
	    (headers->date_s > now_s + SKEW_MIN_S || headers->date_s + SKEW_MIN_S < now_s))
		r = post(&assumption, headers->date_s, err);
	return r < 0 ? r : take_reply(&assumption, err, ret);
}
