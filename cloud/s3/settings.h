/*
 * The effective S3 settings. Each comes from the first of: option, environment, profile (in the
 * named credentials file, or else in ~/.aws).
 *
 * Keys come from a single source: the named credentials file; else the environment, unless an
 * option names a profile; else ~/.aws/credentials, then ~/.aws/config. If AWS's tools would assume
 * a role or run a program first, loading fails rather than upload under another identity.
 */
#ifndef PROTOFS_CLOUD_S3_SETTINGS_H
#define PROTOFS_CLOUD_S3_SETTINGS_H

#include "base/attr.h"
#include "base/reterr.h"
#include "cloud/cloud.h"
#include "cloud/s3/credentials.h"
#include "cloud/s3/endpoint.h"

enum { S3_PREFIX_SIZE = 513 };

/* Where the keys came from, so that they can be read again. */
struct s3_source {
	bool again; /* false: the environment, which does not change */
	enum s3_ini_kind kind;
	char path[S3_PATH_SIZE];
	char profile[S3_PROFILE_SIZE];
};

struct s3_settings {
	char bucket[S3_BUCKET_SIZE];
	char prefix[S3_PREFIX_SIZE]; /* "" or with a slash at its end */
	char region[S3_REGION_SIZE];
	char ca_bundle[S3_PATH_SIZE]; /* "" the system's */
	struct s3_endpoint endpoint;
	struct s3_source source;
	struct s3_credentials *credentials; /* owned */
};

/* -EINVAL, -EACCES, -ENOMEM as block_store_s3_open. */
MUST_CHECK int s3_settings_load(const struct s3_options *options, struct reterr *err,
				struct s3_settings *ret);
void s3_settings_done(struct s3_settings *settings); /* accepts a zeroed one */

/* Reloads the keys. -EACCES, -EINVAL, -ENOMEM. */
MUST_CHECK int s3_source_read(const struct s3_source *source, struct reterr *err,
			      struct s3_credentials **ret);

#endif
