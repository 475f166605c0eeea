/*
 * Decides where credentials come from, in the order of AWS's tools:
 *
 *	1. keys in the environment        5. keys in ~/.aws/credentials
 *	2. the profile's role_arn         6. credential_process
 *	3. a web identity                 7. keys in ~/.aws/config
 *	4. a login of the AWS CLI         8. the container's endpoint, then the instance's
 *
 * The first source that is configured is the only one. If it fails, no later one is tried, since
 * that would upload under another identity. Resolving reads files, but runs and sends nothing.
 */
#ifndef PROTOFS_CLOUD_S3_PROVIDERS_CHAIN_H
#define PROTOFS_CLOUD_S3_PROVIDERS_CHAIN_H

#include "cloud/cloud.h"
#include "cloud/s3/endpoint.h"
#include "cloud/s3/lifetime.h"
#include "cloud/s3/profiles.h"
#include "net/http_transport.h"

constexpr int S3_ROLES_MAX = 8;
constexpr int S3_URL_SIZE = 2048;

enum s3_origin {
	S3_ORIGIN_KEYS, /* of the environment or a file */
	S3_ORIGIN_PROCESS,
	S3_ORIGIN_CLI,          /* with the profile of SOURCE */
	S3_ORIGIN_WEB_IDENTITY, /* a token, with which the last of ROLES is assumed */
	S3_ORIGIN_CONTAINER,
	S3_ORIGIN_INSTANCE,
	S3_ORIGIN_LOGIN, /* Azure and Google: see login.h */
};

/* An origin, and the roles that are assumed with it: the last one first. */
struct s3_chain {
	enum s3_origin origin;
	struct s3_credentials *keys;   /* S3_ORIGIN_KEYS; owned */
	struct s3_source source;       /* of KEYS, or of LOGIN's variables */
	char command[S3_COMMAND_SIZE]; /* S3_ORIGIN_PROCESS */
	char directory[S3_PATH_SIZE];  /* in which COMMAND runs, since a daemon leaves it; "" any */
	char token_file[S3_PATH_SIZE]; /* of a web identity or a container; "" none */
	char url[S3_URL_SIZE];         /* of the container's or instance's endpoint */
	struct s3_role roles[S3_ROLES_MAX];
	unsigned role_count;
	struct s3_lifetime lifetime;
	/* S3_ORIGIN_LOGIN */
	const struct s3_login *login;
	char account[S3_BUCKET_SIZE]; /* Azure's; "" unknown */
	bool asks_metadata;
	/* The token service. If there are roles, the caller sets it. */
	struct s3_endpoint sts;
	struct http_proxy sts_proxy;
	char region[S3_REGION_SIZE];
};

/*
 * Resolves profile NAME into RET, which must be zeroed, and returns its settings in RET_PROFILE.
 * The caller releases RET's keys, also after an error. -EACCES; -EINVAL; -ENOMEM.
 */
[[nodiscard]] int s3_chain_resolve(const struct s3_options *options, const char *name,
				   struct reterr *err, struct s3_profile *ret_profile,
				   struct s3_chain *ret);

/* Whether the credentials must be fetched, as opposed to being keys that are used as they are. */
static inline bool s3_chain_is_fetched(const struct s3_chain *chain)
{
	return chain->origin != S3_ORIGIN_KEYS || chain->role_count > 0 || chain->lifetime.in_file;
}

#endif
