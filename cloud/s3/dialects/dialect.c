/* The table of dialects, and what their signatures share. */
#include "cloud/s3/dialects/dialect.h"

#include "base/invariant.h"

const struct s3_dialect *s3_dialect_of(enum cloud_service service)
{
	static const struct s3_dialect *const dialects[] = {
		[CLOUD_S3] = &s3_dialect_amazon,
		[CLOUD_GOOGLE] = &s3_dialect_google,
		[CLOUD_AZURE] = &s3_dialect_azure,
	};
	return dialects[service];
}

void s3_signing_add(struct s3_signing *signing, const char *name, const char *value)
{
	invariant(signing->header_count < SIGV4_PAIRS_MAX);
	signing->headers[signing->header_count++] = (struct sigv4_pair){name, value};
}

int s3_signing_v4(struct s3_signing *signing, enum sigv4_vendor vendor, const char *region,
		  const char *service, struct buf *ret)
{
	const struct sigv4_request request = {
		.method = signing->method,
		.path = signing->path,
		.query = signing->query,
		.headers = signing->headers,
		.header_count = signing->header_count,
		.payload_sha256 = signing->payload_sha256,
	};
	const struct sigv4_identity identity = {
		.key_id = signing->credentials->key_id,
		.secret = signing->credentials->secret,
		.region = region,
		.service = service,
		.vendor = vendor,
	};
	const int r = sigv4_date(signing->time_s, signing->date);
	return r < 0 ? r : sigv4_authorization(&request, &identity, signing->date, ret);
}
