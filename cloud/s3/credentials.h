/*
 * Credentials and profiles from AWS configuration files. File contents and keys are kept in secret
 * memory (secret.h), and never appear in messages.
 */
#ifndef PROTOFS_CLOUD_S3_CREDENTIALS_H
#define PROTOFS_CLOUD_S3_CREDENTIALS_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"
#include "cloud/s3/headers.h"

constexpr int S3_KEY_ID_SIZE = 129;
constexpr int S3_SECRET_SIZE = 257;
constexpr int S3_SESSION_TOKEN_SIZE = (14 << 10) + 1; /* Azure's token lists a user's groups */
constexpr int S3_PROFILE_SIZE = 129;
constexpr int S3_ENDPOINT_SIZE = 256;
constexpr int S3_PATH_SIZE = 1024;
constexpr int S3_COMMAND_SIZE = 4096;
constexpr int S3_INI_SIZE_MAX = 16 << 20;

enum s3_credentials_kind {
	S3_CREDENTIALS_KEY,    /* SECRET signs each request */
	S3_CREDENTIALS_BEARER, /* TOKEN is sent in a header */
	S3_CREDENTIALS_SAS,    /* TOKEN is appended to the query */
};

/* Immutable once shared, and reference-counted. The last unref wipes it. */
struct s3_credentials {
	atomic_uint refs;
	enum s3_credentials_kind kind;
	char key_id[S3_KEY_ID_SIZE];
	char secret[S3_SECRET_SIZE];
	char token[S3_SESSION_TOKEN_SIZE]; /* "" none */
	uint64_t expires_s;                /* Unix time; 0: unknown */
	uint64_t end_s;                    /* the same, for an expiry that no renewal defers */
};

/* Empty ones, with one reference. -ENOMEM. */
[[nodiscard]] int s3_credentials_new(struct s3_credentials **ret);
struct s3_credentials *s3_credentials_ref(struct s3_credentials *credentials);
void s3_credentials_unref(struct s3_credentials *credentials); /* accepts nullptr */
bool s3_credentials_equal(const struct s3_credentials *a, const struct s3_credentials *b);

/* The parameters of AssumeRole, with STS's limits; "" if unset. */
struct s3_role {
	char arn[2049];
	char session[65];
	char external_id[1225];
	char duration[24]; /* seconds, unparsed */
};

/* A profile's settings other than its keys; "" if unset. */
struct s3_profile {
	bool found;
	char addressing_style[32]; /* nested under "s3 =" */
	char region[S3_REGION_SIZE];
	char endpoint[S3_ENDPOINT_SIZE];
	char s3_endpoint[S3_ENDPOINT_SIZE]; /* specific to S3; has priority */
	char services[S3_PROFILE_SIZE];     /* name of its [services] section */
	bool services_found;
	char ca_bundle[S3_PATH_SIZE];
	char proxy_login[1024];
	char fips[8], dual_stack[8], ignore_endpoints[8]; /* "true" or "false", unparsed */
	char s3_dual_stack[8];                            /* specific to S3; has priority */
	char sts_endpoint[S3_ENDPOINT_SIZE];
	struct s3_role role;
	char source_profile[S3_PROFILE_SIZE], credential_source[64];
	char token_file[S3_PATH_SIZE]; /* web_identity_token_file */
	char command[S3_COMMAND_SIZE]; /* credential_process */
	char metadata_endpoint[S3_ENDPOINT_SIZE], metadata_mode[16];
	char other[S3_PROFILE_SIZE]; /* the header of another profile that has credentials */
	bool mfa;
	char sign_on[32];  /* a setting that needs an interactive login, such as "sso_session" */
	bool sign_on_role; /* the login has priority over keys */
};

/* Fills the unset fields of SUM from PROFILE. */
void s3_profile_merge(struct s3_profile *sum, const struct s3_profile *profile);

/* How sections are named. */
enum s3_ini_kind {
	S3_INI_CREDENTIALS, /* ~/.aws/credentials: [name] */
	S3_INI_CONFIG,      /* ~/.aws/config: [profile name], [default], [services name] */
	S3_INI_PRIVATE,     /* a file of our own: both, and no section at all; strict */
};

/*
 * Reads profile NAME. Fields that it does not set keep their values. -EINVAL a malformed line in a
 * private file, or an overlong value; RET_LINE is its number.
 */
[[nodiscard]] int s3_ini_parse(struct slice text, enum s3_ini_kind kind, const char *name,
			       struct s3_credentials *credentials, struct s3_profile *ret,
			       unsigned *ret_line);

/*
 * Reads profile NAME from a file. A private file must exist, belong to this user or root, and be
 * inaccessible to others. -EACCES; -EINVAL; -ENOMEM.
 */
[[nodiscard]] int s3_ini_read(const char *path, enum s3_ini_kind kind, const char *name,
			      struct s3_credentials *credentials, struct s3_profile *ret,
			      struct reterr *err);

/* Returns 0, -ENOMEM, or -EINVAL with the number of the malformed line. TEXT has no NUL. */
typedef int s3_parse_fn(void *arg, struct slice text, unsigned *ret_line);
/* Reads a file into secret memory, and calls PARSE. Rules and errors are those of s3_ini_read(). */
[[nodiscard]] int s3_file_parse(const char *path, bool private, s3_parse_fn *parse, void *arg,
				struct reterr *err);

#endif
