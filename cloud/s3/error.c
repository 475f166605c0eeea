/* Maps S3 error replies to an errno, a message and advice. */
#include "cloud/s3/error.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "net/http_transport.h"

constexpr int TOO_MANY_WAIT_MS = 1000;

constexpr char ADVICE_KEYS[] = "check the access key and its secret";
constexpr char ADVICE_RENEW[] = "renew the session's credentials";
constexpr char ADVICE_POLICY[] =
	"the credentials need s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket here";
constexpr char ADVICE_REGION[] = "set the region";
constexpr char ADVICE_CLOCK[] = "set this machine's clock";
constexpr char ADVICE_BUCKET[] = "create the bucket, or correct its name";
constexpr char ADVICE_BUSY[] = "";
constexpr char ADVICE_SPACE[] = "free space there, or raise the quota";

/* Error codes are matched before statuses, which are ambiguous. Includes compatible servers. */
static const struct s3_meaning by_code[] = {
	{"NoSuchKey", 0, -ENOENT, ""},
	{"NoSuchBucket", 0, -EACCES, ADVICE_BUCKET},
	{"InvalidBucketName", 0, -EACCES, ADVICE_BUCKET},
	{"AccessDenied", 0, -EACCES, ADVICE_POLICY},
	{"AllAccessDisabled", 0, -EACCES, ADVICE_POLICY},
	{"InvalidAccessKeyId", 0, -EACCES, ADVICE_KEYS},
	{"SignatureDoesNotMatch", 0, -EACCES, ADVICE_KEYS},
	{"InvalidToken", 0, -EACCES, ADVICE_RENEW},
	/* Retrying reloads the credentials file, which may have been renewed. */
	{"ExpiredToken", 0, -EAGAIN, ADVICE_RENEW},
	{"TokenRefreshRequired", 0, -EAGAIN, ADVICE_RENEW},
	{"RequestTimeTooSkewed", 0, -EACCES, ADVICE_CLOCK},
	{"RequestExpired", 0, -EACCES, ADVICE_CLOCK},
	{"AuthorizationHeaderMalformed", 0, -EACCES, ADVICE_REGION},
	{"PermanentRedirect", 0, -EACCES, ADVICE_REGION},
	{"IllegalLocationConstraintException", 0, -EACCES, ADVICE_REGION},
	{"TemporaryRedirect", 0, -EAGAIN, ADVICE_REGION},
	{"Redirect", 0, -EAGAIN, ADVICE_REGION},
	{"PreconditionFailed", 0, -EEXIST, ""},
	{"ConditionalRequestConflict", 0, -EAGAIN, ""},
	{"OperationAborted", 0, -EAGAIN, ""},
	{"RequestTimeout", 0, -EAGAIN, ""},
	{"IncompleteBody", 0, -EAGAIN, "the data was truncated in transit"},
	{"BadDigest", 0, -EAGAIN, "the data was corrupted in transit"},
	{"XAmzContentSHA256Mismatch", 0, -EAGAIN, "the data was corrupted in transit"},
	{"SlowDown", 0, -EAGAIN, ADVICE_BUSY},
	{"ServiceUnavailable", 0, -EAGAIN, ADVICE_BUSY},
	{"InternalError", 0, -EAGAIN, ADVICE_BUSY},
	{"RequestLimitExceeded", 0, -EAGAIN, ADVICE_BUSY},
	{"RequestRateLimitExceeded", 0, -EAGAIN, ADVICE_BUSY}, /* Wasabi, with status 403 */
	{"BandwidthLimitExceeded", 0, -EAGAIN, ADVICE_BUSY},
	{"TooManyRequests", 0, -EAGAIN, ADVICE_BUSY},
	{"EntityTooLarge", 0, -EFBIG, ""},
	{"QuotaExceeded", 0, -ENOSPC, ADVICE_SPACE},
	{"XMinioStorageFull", 0, -ENOSPC, ADVICE_SPACE},
	{"XMinioAdminBucketQuotaExceeded", 0, -ENOSPC, ADVICE_SPACE},
	{"InvalidObjectState", 0, -EIO, "the object is archived: restore it"},
};

static const struct s3_meaning by_status[] = {
	{nullptr, 301, -EACCES, ADVICE_REGION},
	{nullptr, 302, -EACCES, "check the endpoint"},
	{nullptr, 307, -EAGAIN, ADVICE_REGION},
	{nullptr, 308, -EACCES, "check the endpoint"},
	{nullptr, 401, -EACCES, ADVICE_KEYS},
	{nullptr, 403, -EACCES, "check the credentials and their permissions"},
	{nullptr, 404, -ENOENT, ""},
	{nullptr, 407, -EACCES, HTTP_PROXY_ADVICE},
	{nullptr, 408, -EAGAIN, ADVICE_BUSY},
	{nullptr, 409, -EAGAIN, ADVICE_BUSY},
	{nullptr, 410, -EAGAIN, ADVICE_BUSY}, /* Wasabi's ConnectionClosed */
	{nullptr, 412, -EEXIST, ""},
	{nullptr, 413, -EFBIG, ""},
	{nullptr, 425, -EAGAIN, ADVICE_BUSY},
	{nullptr, 429, -EAGAIN, ADVICE_BUSY},
	{nullptr, 501, -EIO, ""},
	{nullptr, 505, -EIO, ""},
	{nullptr, 507, -ENOSPC, ADVICE_SPACE},
	{nullptr, 511, -EACCES, "this network requires a login"},
};

/* Proxies in front of S3 have their own statuses, such as Cloudflare's 520 to 524. */
static const struct s3_meaning passing = {nullptr, 0, -EAGAIN, ADVICE_BUSY};
static const struct s3_meaning refused = {nullptr, 0, -EACCES, ""};
static const struct s3_meaning outlived = {
	nullptr, 0, -EACCES,
	"credentials from the environment cannot be renewed: mount again with new ones, or use "
	"credentials=FILE, which is reloaded"};
static const struct s3_meaning no_s3 = {nullptr, 0, -EIO, "invalid S3 reply: check the endpoint"};
static const struct s3_meaning unknown = {nullptr, 0, -EIO, ""};

static bool is_expired(const struct s3_error *error)
{
	return s3_error_is(error, "ExpiredToken") || s3_error_is(error, "TokenRefreshRequired");
}

static const struct s3_meaning *meaning_of(const struct s3_error *error)
{
	for (const struct s3_meaning *row = error->meanings; row && row->error; row++) {
		if (row->code ? s3_error_is(error, row->code) : row->status == error->status)
			return row;
	}
	if (error->fixed_keys && is_expired(error))
		return &outlived;
	for (size_t i = 0; i < ARRAY_SIZE(by_code); i++) {
		if (s3_error_is(error, by_code[i].code))
			return &by_code[i];
	}
	if (strncmp(error->code, "Throttling", strlen("Throttling")) == 0)
		return &passing;
	/* Any web server says 404: only S3 can say that an object is not there. */
	if (error->foreign && error->status == 404)
		return &no_s3;
	for (size_t i = 0; i < ARRAY_SIZE(by_status); i++) {
		if (by_status[i].status == error->status)
			return &by_status[i];
	}
	if (error->status >= 500 && error->status <= 599)
		return &passing;
	return error->status >= 400 && error->status <= 499 ? &refused : &unknown;
}

bool s3_error_is(const struct s3_error *error, const char *code)
{
	return strcmp(error->code, code) == 0;
}

bool s3_error_is_mismatch(const struct s3_error *error)
{
	return s3_error_is(error, "BadDigest") || s3_error_is(error, "InvalidDigest") ||
	       s3_error_is(error, "XAmzContentChecksumMismatch") ||
	       s3_error_is(error, "CrcMismatch") || s3_error_is(error, "Md5Mismatch");
}

static void copy_text(char *to, size_t size, const char *text)
{
	(void)snprintf(to, size, "%s", text);
}

/* Azure quotes the request's signature, which is 32 bytes in Base64. */
static void hide_signature(char *text)
{
	constexpr int LENGTH = 44;

	for (char *at = text; (at = strchr(at, '\''));) {
		at++;
		if (strcspn(at, "' ") == LENGTH && at[LENGTH - 1] == '=')
			memset(at, '*', LENGTH);
	}
}

int s3_error_from(const struct s3_headers *headers, const void *body, size_t size, uint64_t now_s,
		  struct s3_error *ret)
{
	struct s3_xml_error xml = {};
	int r = size ? s3_xml_error_parse(body, size, &xml) : 0;
	if (r == -ENOMEM)
		return r;

	*ret = (struct s3_error){
		.status = headers->status,
		.retry_after_ms = s3_headers_retry_after_ms(headers, now_s),
		.foreign = r < 0,
	};
	/* Cloudflare's R2 takes one write a second for each key, and does not say so. */
	if (ret->status == 429 && ret->retry_after_ms == 0)
		ret->retry_after_ms = TOO_MANY_WAIT_MS;
	copy_text(ret->code, sizeof(ret->code), xml.code[0] ? xml.code : headers->error_code);
	copy_text(ret->message, sizeof(ret->message), xml.details[0] ? xml.details : xml.message);
	if (headers->error_code[0]) /* Azure adds lines with the request id, or the signed text */
		ret->message[strcspn(ret->message, "\n")] = '\0';
	hide_signature(ret->message);
	copy_text(ret->request_id, sizeof(ret->request_id),
		  xml.request_id[0] ? xml.request_id : headers->request_id);
	copy_text(ret->region, sizeof(ret->region), xml.region[0] ? xml.region : headers->region);
	copy_text(ret->location, sizeof(ret->location),
		  xml.endpoint[0] ? xml.endpoint : headers->location);
	return 0;
}

/* Replaces control characters, which a terminal or log could interpret. */
static void make_printable(char *text)
{
	for (; *text; text++) {
		if (*text < ' ' || *text > '~')
			*text = *text == '\n' || *text == '\t' ? ' ' : '?';
	}
}

int s3_error_render(const struct s3_error *error, const char *method, const char *what,
		    struct reterr *err)
{
	const struct s3_meaning *meaning = meaning_of(error);
	char region[S3_REGION_SIZE + 32] = "";
	char location[S3_LOCATION_SIZE + 32] = "";
	char id[S3_REQUEST_ID_SIZE + 32] = "";

	if (!err)
		return meaning->error;
	if (error->region[0])
		(void)snprintf(region, sizeof(region), "; the bucket's region is %s",
			       error->region);
	else if (error->location[0])
		(void)snprintf(location, sizeof(location), "; redirected to %.100s",
			       error->location);
	if (error->request_id[0])
		(void)snprintf(id, sizeof(id), " (request id %.64s)", error->request_id);
	(void)reterr_set(err, meaning->error, "%s %.140s: %u%s%s%s%.200s%s%s%s%s%s", method, what,
			 error->status, error->code[0] ? " " : "", error->code,
			 error->message[0] ? ": " : "", error->message, id, region, location,
			 meaning->advice[0] ? "; " : "", meaning->advice);
	make_printable(err->text);
	err->retry_after_ms = error->retry_after_ms;
	err->answered = true;
	return meaning->error;
}
