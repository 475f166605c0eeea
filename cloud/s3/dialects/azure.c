/* Azure Blob Storage. An object is a block blob, and a bucket is a container. */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/invariant.h"
#include "cloud/s3/dialects/dialect.h"
#include "net/crypto_error.h"

constexpr char API_VERSION[] = "2023-11-03";
constexpr char ADVICE_LOGIN[] = "check the account's name, and that the key or token is current";
constexpr char ADVICE_CONTAINER[] = "create the container, or correct its name";

constexpr int TEXT_SIZE_MAX = 32 << 10;
constexpr int SHA256_SIZE = 32;

/* Leases and retention also give 409 and 412, so only a code says that a blob exists or is absent. */
static const struct s3_meaning errors[] = {
	{"BlobNotFound", 0, -ENOENT, ""},
	{"BlobAlreadyExists", 0, -EEXIST, ""},
	{"ConditionNotMet", 0, -EEXIST, ""},
	{"BlobArchived", 0, -EIO, "the object is archived: rehydrate it"},
	{"BlobBeingRehydrated", 0, -EIO, "the object is archived: wait for its rehydration"},
	{"Md5Mismatch", 0, -EAGAIN, "the data was corrupted in transit"},
	{"ContainerNotFound", 0, -EACCES, ADVICE_CONTAINER},
	{"InvalidResourceName", 0, -EACCES, ADVICE_CONTAINER},
	{"InvalidAuthenticationInfo", 0, -EACCES, ADVICE_LOGIN},
	{"AuthenticationFailed", 0, -EACCES, ADVICE_LOGIN},
	{"AuthorizationPermissionMismatch", 0, -EACCES,
	 "an identity needs the role Storage Blob Data Contributor, and a SAS the permissions rwdl"},
	{nullptr, 401, -EACCES, ADVICE_LOGIN},
	{nullptr, 403, -EACCES,
	 "check the credentials, their permissions and expiry, and the account's name and firewall"},
	{nullptr, 404, -EACCES, "check the account's name and the endpoint"},
	{nullptr, 409, -EACCES, ""},
	{nullptr, 412, -EACCES, ""},
	{},
};

/* strftime() would follow the locale. */
static int format_date(struct s3_signing *signing)
{
	static const char *const days[] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
	static const char *const months[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
					     "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
	const time_t time_s = (time_t)signing->time_s;
	struct tm tm;

	if (!gmtime_r(&time_s, &tm))
		return -EINVAL;
	const int length = snprintf(signing->date, sizeof(signing->date),
				    "%s, %02d %s %d %02d:%02d:%02d GMT", days[tm.tm_wday],
				    tm.tm_mday, months[tm.tm_mon], tm.tm_year + 1900, tm.tm_hour,
				    tm.tm_min, tm.tm_sec);
	return length < (int)sizeof(signing->date) ? 0 : -EINVAL;
}

/* ---- Shared Key ---- */

static const char *header(const struct s3_signing *signing, const char *name)
{
	for (size_t i = 0; i < signing->header_count; i++)
		if (strcasecmp(signing->headers[i].name, name) == 0)
			return signing->headers[i].value;
	return "";
}

static int compare_names(const void *a, const void *b)
{
	return strcasecmp(((const struct sigv4_pair *)a)->name,
			  ((const struct sigv4_pair *)b)->name);
}

/* Appends "\nname:value" for each name that begins with PREFIX, sorted and in lower case. */
static int append_sorted(struct buf *text, const struct sigv4_pair *pairs, size_t count,
			 const char *prefix)
{
	struct sigv4_pair sorted[SIGV4_PAIRS_MAX] = {};
	size_t taken = 0;

	invariant(count <= SIGV4_PAIRS_MAX);
	for (size_t i = 0; i < count; i++)
		if (strncmp(pairs[i].name, prefix, strlen(prefix)) == 0)
			sorted[taken++] = pairs[i];
	qsort(sorted, taken, sizeof(*sorted), compare_names);
	for (size_t i = 0; i < taken; i++) {
		const size_t start = text->size;
		const int r = buf_printf(text, "\n%s:%s", sorted[i].name, sorted[i].value);
		if (r < 0)
			return r;
		for (uint8_t *at = text->data + start; *at != ':'; at++)
			*at = (uint8_t)tolower(*at);
	}
	return 0;
}

static int string_to_sign(const struct s3_signing *signing, struct buf *text)
{
	static const char *const standard[] = {
		"Content-MD5",   "Content-Type",        "Date", "If-Modified-Since", "If-Match",
		"If-None-Match", "If-Unmodified-Since", "Range"};

	/* Content-Encoding and Content-Language are empty, and so is a Content-Length of 0. */
	int r = buf_printf(text, "%s\n\n\n%.0zu", signing->method, signing->body_size);
	for (size_t i = 0; i < ARRAY_SIZE(standard) && r == 0; i++)
		r = buf_printf(text, "\n%s", header(signing, standard[i]));
	if (r == 0)
		r = append_sorted(text, signing->headers, signing->header_count, "x-ms-");
	if (r == 0)
		r = buf_printf(text, "\n/%s%s", signing->account, signing->path);
	return r < 0 ? r : append_sorted(text, signing->parameters, signing->parameter_count, "");
}

static int sign_with_key(const struct s3_signing *signing, struct buf *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_SIZE_MAX};
	uint8_t key[S3_SECRET_SIZE], sum[SHA256_SIZE], signature[2 * SHA256_SIZE];

	const int size = s3_azure_key_decode(signing->credentials, key);
	int r = size < 0 ? size : string_to_sign(signing, &text);
	if (r == 0 && !HMAC(EVP_sha256(), key, size, text.data, text.size, sum, nullptr))
		r = crypto_error();
	explicit_bzero(key, sizeof(key));
	if (r != 0)
		return r;
	(void)EVP_EncodeBlock(signature, sum, sizeof(sum));
	return buf_printf(ret, "SharedKey %s:%s", signing->account, (const char *)signature);
}

static int sign(struct s3_signing *signing, struct buf *ret)
{
	s3_signing_add(signing, "x-ms-date", signing->date);
	s3_signing_add(signing, "x-ms-version", API_VERSION);
	if (strcmp(signing->method, "PUT") == 0)
		s3_signing_add(signing, "x-ms-blob-type", "BlockBlob");
	const int r = format_date(signing);
	return r == 0 && signing->credentials->kind == S3_CREDENTIALS_KEY
		       ? sign_with_key(signing, ret)
		       : r;
}

const struct s3_dialect s3_dialect_azure = {
	.sign = sign,
	.login = &s3_login_azure,
	.errors = errors,
	.meta_hash = "x-ms-meta-xxh3",
	.meta_chunks = "x-ms-meta-chunks",
	.meta_first_frame = "x-ms-meta-firstframe", /* a name cannot have a dash */
	.create_only = {"If-None-Match", "*"},
	.list = {.fixed = {{"restype", "container"}, {"comp", "list"}},
		 .page_max = "maxresults",
		 .token = "marker",
		 .start = "startFrom",
		 .archive_class = "Archive",
		 .omits_empty_prefix = true},
	.config_advice =
		"Azure shows this only in the storage account's settings, under Data management",
};
