/* Parses S3 endpoint URLs, and builds the host name for a bucket and region. */
#include "cloud/s3/endpoint.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/compare.h"
#include "base/text/host_port.h"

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

/* Splits "host:port", "[v6]:port". False if it is neither. */
static bool split_host(const char *text, char host[static S3_HOST_SIZE], unsigned *ret_port)
{
	struct host_port split;
	if (host_port_split(text, &split) < 0 || (split.port_text && split.port == 0))
		return false;
	const size_t length = split.host_length + (split.bracketed ? 2 : 0);
	if (length == 0 || length >= S3_HOST_SIZE - 8)
		return false;
	memcpy(host, text, length);
	host[length] = '\0';
	*ret_port = split.port;
	return true;
}

static bool is_v6(const char *host)
{
	char address[INET6_ADDRSTRLEN];
	struct in6_addr parsed;
	size_t length = strlen(host);
	if (host[0] != '[' || length < 4 || length - 2 >= sizeof(address))
		return false;
	memcpy(address, host + 1, length - 2);
	address[length - 2] = '\0';
	return host[length - 1] == ']' && inet_pton(AF_INET6, address, &parsed) == 1;
}

static bool is_v4(const char *host)
{
	struct in_addr parsed;
	return inet_pton(AF_INET, host, &parsed) == 1;
}

static bool is_name(const char *host)
{
	size_t length = strspn(host, LOWER UPPER ".-_");
	return host[length] == '\0' && host[0] != '.' && host[0] != '-';
}

bool s3_host_valid(const char *text)
{
	char host[S3_HOST_SIZE];
	unsigned port;
	return split_host(text, host, &port) && (is_v6(host) || is_v4(host) || is_name(host));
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

static int parse_url(const char *url, struct s3_endpoint *ret, struct reterr *err)
{
	char text[S3_HOST_SIZE], host[S3_HOST_SIZE];
	const char *at = url;
	unsigned port;

	if (strncasecmp(at, "https://", 8) == 0) {
		ret->tls = true;
		at += 8;
	} else if (strncasecmp(at, "http://", 7) == 0) {
		at += 7;
	} else {
		return bad(err, url, "it must be https://HOST[:PORT]");
	}
	size_t length = strlen(at);
	while (length > 0 && at[length - 1] == '/')
		length--;
	if (length >= sizeof(text))
		return bad(err, url, "too long");
	memcpy(text, at, length);
	text[length] = '\0';
	if (strpbrk(text, "/?#@"))
		return bad(err, url, "expected HOST[:PORT], without a path or user name");
	if (!split_host(text, host, &port) || !s3_host_valid(text))
		return bad(err, url, "invalid host or port");

	/* The Host header omits the default port. */
	bool plain = port == 0 || port == (ret->tls ? 443 : 80);
	(void)snprintf(ret->host, sizeof(ret->host), plain ? "%.270s" : "%.270s:%u", host, port);
	ret->loopback = is_loopback(host);
	return 0;
}

int s3_endpoint_parse(const char *url, const char *bucket, bool virtual_host, bool allow_http,
		      struct reterr *err, struct s3_endpoint *ret)
{
	struct s3_endpoint endpoint = {};
	char host[S3_HOST_SIZE];
	unsigned port;

	if (!url) {
		*ret = (struct s3_endpoint){
			.aws = true, .tls = true, .virtual_host = bucket_is_label(bucket)};
		return 0;
	}
	int r = parse_url(url, &endpoint, err);
	if (r < 0)
		return r;
	if (!endpoint.tls && !endpoint.loopback && !allow_http)
		return bad(err, url,
			   "without TLS anyone on the network can read and change what is "
			   "stored: use https, or set PROTOFS_S3_ALLOW_HTTP=1 if that is "
			   "acceptable");
	(void)split_host(endpoint.host, host, &port);
	if (virtual_host && (!is_name(host) || is_v4(host)))
		return bad(err, url, "virtual-hosted style needs a host name, not an IP address");
	if (virtual_host && !bucket_is_label(bucket))
		return reterr_set(err, -EINVAL,
				  "bucket \"%s\" cannot be part of a host name: use path style",
				  bucket);
	endpoint.virtual_host = virtual_host;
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

int s3_endpoint_parse_path(const char *url, bool allow_http, struct reterr *err,
			   struct s3_endpoint *ret)
{
	char server[S3_STS_URL_SIZE];
	const char *scheme_end = strstr(url, "://");
	const char *path = strchrnul(scheme_end ? scheme_end + strlen("://") : url, '/');

	/* Such a path is the same in the URL and in the signature. */
	if (path[strspn(path, LOWER UPPER "/-._~")] || strlen(path) >= sizeof(ret->path))
		return bad(
			err, url,
			"its path is limited to 255 letters, digits and the characters \"/-._~\"");
	(void)snprintf(server, sizeof(server), "%.*s", (int)(path - url), url);
	int r = s3_endpoint_parse(server, "", false, allow_http, err, ret);
	if (r == 0)
		(void)snprintf(ret->path, sizeof(ret->path), "/%s", path + strspn(path, "/"));
	return r;
}

void s3_endpoint_sts_url(const struct s3_endpoint *sts, char ret[static S3_STS_URL_SIZE])
{
	(void)snprintf(ret, S3_STS_URL_SIZE, "%s://%s%s", sts->tls ? "https" : "http", sts->host,
		       sts->path);
}
