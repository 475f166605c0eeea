/* What the options, the environment and the profile amount to, for display. It has no secrets. */
#ifndef PROTOFS_CLOUD_S3_RESOLVED_H
#define PROTOFS_CLOUD_S3_RESOLVED_H

struct s3_options;

typedef void s3_resolved_fn(void *arg, const char *setting, const char *value);

/* Reads the profile, and sends no request. Calls FOUND for each setting whose value is known. */
void s3_resolve(const struct s3_options *options, s3_resolved_fn *found, void *arg);

struct s3_url {
	char text[2048];
};

/* The endpoint that the environment names, or NULL. The result may lie in ROOM. */
const char *s3_environment_endpoint(const struct s3_options *options, struct s3_url *room);

#endif
