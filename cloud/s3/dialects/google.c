/*
 * The XML API of Google Cloud Storage. It ignores If-None-Match on a PUT, and refuses its own
 * condition in a request that has x-amz- headers. Objects of all its storage classes are readable.
 */
#include <errno.h>

#include "cloud/s3/dialects/dialect.h"

static const struct s3_meaning errors[] = {
	{"AccessDenied", 0, -EACCES,
	 "the identity needs roles/storage.objectUser on the bucket, and a VM needs the scope storage-rw"},
	{"InvalidSecurity", 0, -EACCES, "check the HMAC key and its secret"},
	{nullptr, 401, -EACCES, "the access token is invalid or has expired"},
	{},
};

static int sign(struct s3_signing *signing, struct buf *ret)
{
	if (signing->credentials->kind != S3_CREDENTIALS_KEY)
		return 0;
	s3_signing_add(signing, "x-goog-content-sha256", signing->payload_sha256);
	s3_signing_add(signing, "x-goog-date", signing->date);
	return s3_signing_v4(signing, SIGV4_GOOGLE, "auto", "storage", ret);
}

const struct s3_dialect s3_dialect_google = {
	.sign = sign,
	.login = &s3_login_google,
	.errors = errors,
	.meta_hash = "x-goog-meta-xxh3",
	.meta_chunks = "x-goog-meta-chunks",
	.meta_first_frame = "x-goog-meta-first-frame",
	.create_only = {"x-goog-if-generation-match", "0"},
	.crc = {"x-goog-hash", "crc32c="},
	.list = {.fixed = {{"list-type", "2"}, {"encoding-type", "url"}},
		 .page_max = "max-keys",
		 .token = "continuation-token",
		 .start = "start-after"},
	.signs_body = true,
	.deletes_batches = true,
};
