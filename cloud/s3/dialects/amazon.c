/* Amazon S3, and the servers that are compatible with it. */
#include "cloud/s3/dialects/dialect.h"

static int sign(struct s3_signing *signing, struct buf *ret)
{
	s3_signing_add(signing, "x-amz-content-sha256", signing->payload_sha256);
	s3_signing_add(signing, "x-amz-date", signing->date);
	if (signing->credentials->token[0])
		s3_signing_add(signing, "x-amz-security-token", signing->credentials->token);
	return s3_signing_v4(signing, SIGV4_AMAZON, signing->region, "s3", ret);
}

const struct s3_dialect s3_dialect_amazon = {
	.sign = sign,
	.meta_hash = "x-amz-meta-xxh3",
	.meta_chunks = "x-amz-meta-chunks",
	.meta_first_frame = "x-amz-meta-first-frame",
	.create_only = {"If-None-Match", "*"},
	.crc = {"x-amz-checksum-crc32c", ""},
	.list = {.fixed = {{"list-type", "2"}, {"encoding-type", "url"}},
		 .page_max = "max-keys",
		 .token = "continuation-token",
		 .start = "start-after"},
	.signs_body = true,
	.deletes_batches = true,
	.has_storage_options = true,
};
