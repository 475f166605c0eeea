/*
 * The effective S3 settings. Each comes from the first of: option, environment, profile (in the
 * named credentials file, or else in ~/.aws).
 *
 * providers/chain.h and providers/login.h say where the credentials come from.
 */
#ifndef PROTOFS_CLOUD_S3_SETTINGS_H
#define PROTOFS_CLOUD_S3_SETTINGS_H

#include "base/reterr.h"
#include "cloud/cloud.h"
#include "cloud/s3/credentials.h"
#include "cloud/s3/dialects/dialect.h"
#include "cloud/s3/endpoint.h"
#include "cloud/s3/providers/chain.h"

constexpr int S3_PREFIX_SIZE = 513;

struct s3_settings {
	enum cloud_service service;
	char bucket[S3_BUCKET_SIZE];
	char prefix[S3_PREFIX_SIZE]; /* "" or with a slash at its end */
	char region[S3_REGION_SIZE];
	char ca_bundle[S3_PATH_SIZE]; /* "" the system's */
	struct s3_endpoint endpoint;
	struct http_proxy proxy;
	struct s3_chain chain;
	struct cloud_storage storage;
};

/* -EINVAL, -EACCES, -ENOMEM as block_store_s3_open. */
[[nodiscard]] int s3_settings_load(const struct s3_options *options, struct reterr *err,
				   struct s3_settings *ret);
void s3_settings_done(struct s3_settings *settings); /* accepts a zeroed one */

/* Whether objects of this storage class must be restored before they can be read. */
bool s3_is_archive_class(const char *name);

#endif
