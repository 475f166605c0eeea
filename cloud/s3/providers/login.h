/*
 * Credentials for Azure and Google. Both are configured by variables. A credentials file has them as
 * NAME=VALUE lines, and hides the credentials in the environment.
 *
 * The variables yield a grant: either credentials, or a request for an OAuth 2.0 access token. Each
 * renewal reads all files again, so a rotated key takes effect when the server refuses the old one.
 * As for AWS, the first source that is configured is the only one.
 */
#ifndef PROTOFS_CLOUD_S3_PROVIDERS_LOGIN_H
#define PROTOFS_CLOUD_S3_PROVIDERS_LOGIN_H

#include "cloud/s3/providers/provider.h"
#include "cloud/s3/sigv4.h"

struct s3_variables {
	const struct s3_chain *chain;
	struct buf file; /* its names and values, each with a NUL; secret */
	bool is_json;    /* the file is one of Google's, and has no variables */
};

struct s3_grant {
	struct s3_credentials *credentials; /* complete unless there is a URL */
	const struct s3_fetch *fetch; /* nullptr while settings are resolved: run and send nothing */
	const char *login, *token;    /* as in struct s3_lifetime, or nullptr */
	uint64_t now_s;
	char url[S3_URL_SIZE];
	struct s3_endpoint server;   /* of URL */
	const char *metadata_header; /* for a GET from a metadata service; nullptr: POST the form */
	bool awaits_404;             /* that service has another status for a missing identity */
	struct buf form;             /* secret */
};

struct s3_login {
	const char *name;
	const char *host;    /* of the default endpoint, after the account if there is one */
	const char *lasting; /* as in struct s3_lifetime */
	/* Leaves RET empty for the default endpoint. */
	void (*endpoint)(const struct s3_variables *variables, char ret[static S3_URL_SIZE]);
	int (*grant)(const struct s3_variables *variables, struct reterr *err,
		     struct s3_grant *ret);
};

extern const struct s3_login s3_login_azure, s3_login_google;

/* As s3_chain_resolve(). Of RET_PROFILE, it sets the endpoint, the CA bundle and the proxy's login. */
[[nodiscard]] int s3_login_resolve(const struct s3_login *login, const struct s3_options *options,
				   struct reterr *err, struct s3_profile *ret_profile,
				   struct s3_chain *ret);
[[nodiscard]] int s3_login_fetch(const struct s3_fetch *fetch, struct reterr *err,
				 struct s3_credentials *ret);
/* The endpoint that the environment names, or "". Reads no file. */
void s3_login_environment_endpoint(const struct s3_login *login, const struct s3_options *options,
				   char ret[static S3_URL_SIZE]);

/* Returns the size of the account's key. -EINVAL it is not Base64. */
[[nodiscard]] int s3_azure_key_decode(const struct s3_credentials *credentials,
				      uint8_t ret[static S3_SECRET_SIZE]);
/* A field of a SAS, still percent-encoded; empty if it is absent. */
struct slice s3_azure_sas_field(const char *sas, const char *name);

/* ---- For azure.c and google.c. A variable that is unset or empty is nullptr ---- */

/* A part of the identity: from the file if there is one, or else from the environment. */
const char *s3_login_identity(const struct s3_variables *variables, const char *name);
/* The address of a server: from the environment, or else from the file. */
const char *s3_login_address(const struct s3_variables *variables, const char *name);
/* As s3_fetch_token_file(). A relative PATH starts where the command was run. */
[[nodiscard]] int s3_login_read(const struct s3_variables *variables, const char *path,
				struct reterr *err, struct buf *ret);
/* Whether a CLI has the file NAME in its directory: that of VARIABLE, or else IN_HOME. RET is its path. */
bool s3_login_find(const struct s3_variables *variables, const char *variable, const char *in_home,
		   const char *name, char ret[static S3_PATH_SIZE]);

/* Grants the token of the session that the command LOGIN has begun. */
[[nodiscard]] int s3_grant_cli(struct s3_grant *grant, enum s3_cli cli, const char *login,
			       struct reterr *err);
/* Grants TOKEN, which messages call WHAT. */
[[nodiscard]] int s3_grant_token(struct s3_grant *grant, enum s3_credentials_kind kind,
				 struct slice token, const char *what, struct reterr *err);
/* Prepares a request to BASE followed by PATH. Fields without a value are omitted. */
[[nodiscard]] int s3_grant_request(struct s3_grant *grant, const char *base, const char *path,
				   const struct sigv4_pair *fields, size_t count,
				   struct reterr *err);
/* Sends that request now, which completes the credentials. */
[[nodiscard]] int s3_grant_exchange(struct s3_grant *grant, struct reterr *err);

#endif
