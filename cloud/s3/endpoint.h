/* The address of an S3 server, in path style or virtual-host style. */
#ifndef PROTOFS_CLOUD_S3_ENDPOINT_H
#define PROTOFS_CLOUD_S3_ENDPOINT_H

#include "base/buf.h"
#include "base/reterr.h"
#include "cloud/cloud.h"

constexpr int S3_HOST_SIZE = 280;
constexpr int S3_BUCKET_SIZE = 64;

struct s3_endpoint {
	bool aws; /* AWS's own: the host follows from the region */
	bool tls;
	bool loopback;
	bool numeric;            /* the host is an IP address */
	bool fips, dual_stack;   /* AWS endpoint variants */
	bool virtual_host;       /* bucket.host/key, not host/bucket/key */
	char host[S3_HOST_SIZE]; /* host[:port], as the header Host has it; of AWS's S3 "" */
	char path[256];          /* at least "/" if it may have one, else "" */
};

/* 3 to 63 letters, digits, dots, dashes and underscores; the first one a letter or a digit. */
bool s3_bucket_valid(const char *bucket);

/*
 * URL is http[s]://host[:port], or nullptr for AWS. ALLOW_HTTP permits plain HTTP beyond loopback.
 * VIRTUAL_HOST applies if the bucket name and host allow it. -EINVAL, -ENOMEM.
 */
[[nodiscard]] int s3_endpoint_parse(const char *url, const char *bucket, bool virtual_host,
				    bool allow_http, struct reterr *err, struct s3_endpoint *ret);

/* The header Host of a request to BUCKET in REGION. -ENOMEM, -EFBIG. */
[[nodiscard]] int s3_endpoint_host(const struct s3_endpoint *endpoint, const char *bucket,
				   const char *region, struct buf *ret);

/* AWS's Security Token Service in REGION. */
void s3_endpoint_sts(const char *region, bool fips, bool dual_stack, struct s3_endpoint *ret);
/* As s3_endpoint_parse(), but URL may have a path. */
[[nodiscard]] int s3_endpoint_parse_path(const char *url, bool allow_http, struct reterr *err,
					 struct s3_endpoint *ret);
void s3_endpoint_sts_url(const struct s3_endpoint *sts, char ret[static S3_STS_URL_SIZE]);

#endif
