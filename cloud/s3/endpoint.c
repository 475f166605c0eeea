/* Parses S3 endpoint URLs, and builds the host name for a bucket and region. */
#include "cloud/s3/endpoint.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include <curl/curl.h>

#include "base/compare.h"

#define LOWER "abcdefghijklmnopqrstuvwxyz0123456789"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

bool s3_bucket_valid(const char *bucket)
{
	size_t length = strspn(bucket, LOWER UPPER ".-_");
	return length >= 3 && length < S3_BUCKET_SIZE && bucket[length] == '\0' &&
	       strchr(".-_", bucket[0]) == nullptr && !strstr(bucket, "..");
}

/* Whether BUCKET is a single DNS label. A wildcard certificate does not cover more. */
static bool bucket_is_label(const char *bucket)
{
	size_t length = strspn(bucket, LOWER "-");
	return bucket[length] == '\0' && bucket[length - 1] != '-';
}

static bool is_v4(const char *host)
{
	struct in_addr parsed;
	return inet_pton(AF_INET, host, &parsed) == 1;
}

static bool is_loopback(const char *host)
{
	if (is_v4(host))
		return strncmp(host, "127.", 4) == 0;
	return strcmp(host, "[::1]") == 0 || strcasecmp(host, "localhost") == 0 ||
	       text_ends_with_nocase(host, ".localhost");
}

static int bad(struct reterr *err, const char *url, const char *why)
{
	/* The URL may contain a user and password or a SAS, which must not be shown. */
	const char *at = strrchr(url, '@');
	const char *shown = at ? at : url;
	const size_t length = strcspn(shown, "?");
	return reterr_set(err, -EINVAL, "endpoint \"%s%.*s\": %s", at ? "..." : "",
			  length < 200 ? (int)length : 200, shown, why);
}

/* Indexed by CURLUPart. A part that the URL lacks is nullptr, and so is the default port. */
struct url {
	char *part[CURLUPART_PATH + 1];
};

static void url_done(struct url *url)
{
	for (size_t i = 0; i < ARRAY_SIZE(url->part); i++)
		curl_free(url->part[i]);
}

static CURLUcode url_split(const char *text, struct url *ret)
{
	CURLU *url = curl_url();
	CURLUcode code = url ? curl_url_set(url, CURLUPART_URL, text, CURLU_PATH_AS_IS)
			     : CURLUE_OUT_OF_MEMORY;

	for (CURLUPart i = CURLUPART_SCHEME; code == CURLUE_OK && i <= CURLUPART_PATH; i++)
		if (curl_url_get(url, i, &ret->part[i], CURLU_NO_DEFAULT_PORT) ==
		    CURLUE_OUT_OF_MEMORY)
			code = CURLUE_OUT_OF_MEMORY;
	curl_url_cleanup(url);
	return code;
}

/* Whether the parsed host and port of TEXT are usable. libcurl overlooks an empty host or port. */
static bool is_server(const char *text, const char *host, const char *port)
{
	const char *colon = strrchr(text, ':');
	const bool empty_port = colon != strchr(text, ':') && strchr("/", colon[1]);

	if (strstr(text, ":///") || empty_port || (port && strcmp(port, "0") == 0))
		return false;
	return host[0] == '[' || (!host[strspn(host, LOWER UPPER ".-_")] && !strchr(".-", host[0]));
}

int s3_endpoint_parse_path(const char *url, bool allow_http, struct reterr *err,
			   struct s3_endpoint *ret)
{
	CLEANUP(url_done) struct url parsed = {};
	struct s3_endpoint endpoint = {.tls = strncasecmp(url, "https://", 8) == 0};

	if (!endpoint.tls && strncasecmp(url, "http://", 7) != 0)
		return bad(err, url, "it must be https://HOST[:PORT]");
	if (strpbrk(url, "@?#%"))
		return bad(err, url, "it must not have a user name, query, fragment or '%'");
	const CURLUcode code = url_split(url, &parsed);
	const char *host = parsed.part[CURLUPART_HOST], *port = parsed.part[CURLUPART_PORT];
	if (code == CURLUE_OUT_OF_MEMORY)
		return reterr_set(err, -ENOMEM, "out of memory");
	if (code != CURLUE_OK || !is_server(url, host, port) || strlen(host) >= S3_HOST_SIZE - 8)
		return bad(err, url, "invalid host or port");

	/* Such a path is the same in the URL and in the signature. */
	const char *path = parsed.part[CURLUPART_PATH];
	if (path[strspn(path, LOWER UPPER "/-._~")] || strlen(path) >= sizeof(endpoint.path))
		return bad(
			err, url,
			"its path is limited to 255 letters, digits and the characters \"/-._~\"");
	endpoint.loopback = is_loopback(host);
	if (!endpoint.tls && !endpoint.loopback && !allow_http)
		return bad(err, url,
			   "without TLS anyone on the network can read and change what is "
			   "stored: use https, or set PROTOFS_S3_ALLOW_HTTP=1 if that is "
			   "acceptable");
	endpoint.numeric = host[0] == '[' || is_v4(host);
	(void)snprintf(endpoint.host, sizeof(endpoint.host), port ? "%s:%s" : "%s", host, port);
	(void)snprintf(endpoint.path, sizeof(endpoint.path), "/%s", path + strspn(path, "/"));
	*ret = endpoint;
	return 0;
}

int s3_endpoint_parse(const char *url, const char *bucket, bool virtual_host, bool allow_http,
		      struct reterr *err, struct s3_endpoint *ret)
{
	struct s3_endpoint endpoint = {};

	if (!url) {
		*ret = (struct s3_endpoint){
			.aws = true, .tls = true, .virtual_host = bucket_is_label(bucket)};
		return 0;
	}
	int r = s3_endpoint_parse_path(url, allow_http, err, &endpoint);
	if (r < 0)
		return r;
	if (strcmp(endpoint.path, "/") != 0)
		return bad(err, url, "expected HOST[:PORT], without a path");
	if (virtual_host && endpoint.numeric)
		return bad(err, url, "virtual-hosted style needs a host name, not an IP address");
	if (virtual_host && !bucket_is_label(bucket))
		return reterr_set(err, -EINVAL,
				  "bucket \"%s\" cannot be part of a host name: use path style",
				  bucket);
	endpoint.virtual_host = virtual_host;
	endpoint.path[0] = '\0';
	*ret = endpoint;
	return 0;
}

struct partition {
	const char *region_prefix, *domain;
	const char *dual_stack_domain; /* of services other than S3 */
};

static const struct partition *partition_of(const char *region)
{
	static const struct partition standard = {"", "amazonaws.com", "api.aws"};
	static const struct partition others[] = {
		{"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
		{"eusc-", "amazonaws.eu", "api.amazonwebservices.eu"},
		{"us-iso-", "c2s.ic.gov", "api.aws.ic.gov"},
		{"us-isob-", "sc2s.sgov.gov", "api.aws.scloud"},
		{"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
		{"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
	};
	for (size_t i = 0; i < ARRAY_SIZE(others); i++) {
		if (strncmp(region, others[i].region_prefix, strlen(others[i].region_prefix)) == 0)
			return &others[i];
	}
	return &standard;
}

int s3_endpoint_host(const struct s3_endpoint *endpoint, const char *bucket, const char *region,
		     struct buf *ret)
{
	int r = endpoint->virtual_host ? buf_printf(ret, "%s.", bucket) : 0;
	if (r < 0)
		return r;
	if (!endpoint->aws)
		return buf_append_text(ret, endpoint->host);
	return buf_printf(ret, "s3%s%s.%s.%s", endpoint->fips ? "-fips" : "",
			  endpoint->dual_stack ? ".dualstack" : "", region,
			  partition_of(region)->domain);
}

void s3_endpoint_sts(const char *region, bool fips, bool dual_stack, struct s3_endpoint *ret)
{
	const struct partition *partition = partition_of(region);
	/* In GovCloud the ordinary IPv4 endpoints are the FIPS ones. */
	const bool suffix = fips && (dual_stack || strncmp(region, "us-gov-", 7) != 0);
	*ret = (struct s3_endpoint){.aws = true, .tls = true, .path = "/"};
	(void)snprintf(ret->host, sizeof(ret->host), "sts%s.%s.%s", suffix ? "-fips" : "", region,
		       dual_stack ? partition->dual_stack_domain : partition->domain);
}

void s3_endpoint_sts_url(const struct s3_endpoint *sts, char ret[static S3_STS_URL_SIZE])
{
	(void)snprintf(ret, S3_STS_URL_SIZE, "%s://%s%s", sts->tls ? "https" : "http", sts->host,
		       sts->path);
}
