/* What the options, the environment and the profile amount to, for display. It has no secrets. */
#ifndef PROTOFS_CLOUD_S3_RESOLVED_H
#define PROTOFS_CLOUD_S3_RESOLVED_H

#include "cloud/s3/lifetime.h"

struct s3_options;

typedef void s3_resolved_fn(void *arg, const char *setting, const char *value);

/* Reads the profile, and sends no request. Calls FOUND for each setting whose value is known. */
void s3_resolve(const struct s3_options *options, s3_resolved_fn *found, void *arg);

/* Runs and sends nothing. The result is zeroed if there are no credentials. */
struct s3_lifetime s3_resolve_lifetime(const struct s3_options *options);

struct s3_url {
	char text[2048];
};

/* The endpoint that the environment names, or nullptr. The result may lie in ROOM. */
const char *s3_environment_endpoint(const struct s3_options *options, struct s3_url *room);

#endif
