/*
 * Google's credentials, in this order: an HMAC key, an access token, the JSON file of a service
 * account, a user or a federated workload, and the metadata server of GCE and GKE.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include "cloud/s3/providers/login.h"
#include "cloud/s3/secret.h"

#define SCOPE "https://www.googleapis.com/auth/devstorage.read_write"
#define TOKEN_URL "https://oauth2.googleapis.com/token"

enum {
	TEXT_SIZE = 1024,
	SIGNATURE_SIZE_MAX = 1024,
	ASSERTION_LIFE_S = 3600,
};

/* The members of a JSON file; "" if absent. It lies in secret memory. */
struct account {
	char type[64], token_url[TEXT_SIZE];
	/* service_account */
	char email[TEXT_SIZE], private_key[8 * TEXT_SIZE];
	/* authorized_user */
	char client_id[TEXT_SIZE], client_secret[TEXT_SIZE], refresh_token[TEXT_SIZE];
	/* external_account */
	char audience[TEXT_SIZE], token_type[TEXT_SIZE], token_file[TEXT_SIZE];
	char token_format[64], impersonation_url[TEXT_SIZE];
};

static int parse_account(struct slice text, struct account *ret)
{
	const struct s3_member members[] = {
		{"type", ret->type, sizeof(ret->type), 1},
		{"token_uri", ret->token_url, TEXT_SIZE, 1},
		{"token_url", ret->token_url, TEXT_SIZE, 1},
		{"client_email", ret->email, TEXT_SIZE, 1},
		{"private_key", ret->private_key, sizeof(ret->private_key), 1},
		{"client_id", ret->client_id, TEXT_SIZE, 1},
		{"client_secret", ret->client_secret, TEXT_SIZE, 1},
		{"refresh_token", ret->refresh_token, TEXT_SIZE, 1},
		{"audience", ret->audience, TEXT_SIZE, 1},
		{"subject_token_type", ret->token_type, TEXT_SIZE, 1},
		{"service_account_impersonation_url", ret->impersonation_url, TEXT_SIZE, 1},
		{"file", ret->token_file, TEXT_SIZE, 2}, /* in credential_source */
		{"type", ret->token_format, sizeof(ret->token_format), 3}, /* in its format */
	};

	strcpy(ret->token_url, TOKEN_URL);
	return s3_members_parse(text, members, ARRAY_SIZE(members));
}

/* ---- A service account signs a JSON Web Token (RFC 7523) ---- */

/* Appends the next part of JWT, in Base64 for URLs and without padding. */
static int append_part(struct buf *jwt, const void *data, size_t size)
{
	int r = jwt->size > 0 ? buf_append_text(jwt, ".") : 0;

	for (size_t at = 0; at < size && r == 0; at += 3) {
		const size_t count = size - at < 3 ? size - at : 3;
		uint8_t text[5];
		(void)EVP_EncodeBlock(text, (const uint8_t *)data + at, (int)count);
		for (size_t i = 0; i <= count; i++)
			text[i] = text[i] == '+' ? '-' : text[i] == '/' ? '_' : text[i];
		r = buf_append(jwt, text, count + 1);
	}
	return r;
}

static int append_signature(struct buf *jwt, const char *pem)
{
	uint8_t signature[SIGNATURE_SIZE_MAX];
	size_t size = sizeof(signature);
	char passphrase[] = ""; /* or OpenSSL would prompt for one */
	BIO *text = BIO_new_mem_buf(pem, -1);
	EVP_PKEY *key = text ? PEM_read_bio_PrivateKey(text, NULL, NULL, passphrase) : NULL;
	EVP_MD_CTX *context = EVP_MD_CTX_new();

	const bool done = key && context && EVP_PKEY_is_a(key, "RSA") &&
			  EVP_DigestSignInit(context, NULL, EVP_sha256(), NULL, key) == 1 &&
			  EVP_DigestSign(context, signature, &size, jwt->data, jwt->size) == 1;
	EVP_MD_CTX_free(context);
	EVP_PKEY_free(key);
	BIO_free(text);
	ERR_clear_error();
	return done ? append_part(jwt, signature, size) : -EACCES;
}

static int make_assertion(const struct account *account, uint64_t now_s, struct buf *jwt)
{
	static const char header[] = "{\"alg\":\"RS256\",\"typ\":\"JWT\"}";
	char claims[2 * TEXT_SIZE];

	if (!account->email[0] || !s3_is_printable(account->email) ||
	    strpbrk(account->email, "\"\\"))
		return -EACCES;
	(void)snprintf(claims, sizeof(claims),
		       "{\"iss\":\"%s\",\"scope\":\"%s\",\"aud\":\"%s\",\"iat\":%" PRIu64
		       ",\"exp\":%" PRIu64 "}",
		       account->email, SCOPE, TOKEN_URL, now_s, now_s + ASSERTION_LIFE_S);
	int r = s3_secret_buf_init(jwt, S3_DOCUMENT_SIZE_MAX);
	if (r == 0)
		r = append_part(jwt, header, strlen(header));
	if (r == 0)
		r = append_part(jwt, claims, strlen(claims));
	if (r == 0)
		r = append_signature(jwt, account->private_key);
	return r < 0 ? r : buf_append_zeros(jwt, 1);
}

static int grant_service_account(const struct account *account, const char *path,
				 struct reterr *err, struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf jwt = {0};

	const int r = make_assertion(account, ret->now_s, &jwt);
	if (r < 0)
		return reterr_set(err, r, "%.200s: %s", path,
				  r == -EACCES ? "it has no usable client_email and private_key"
					       : strerror(-r));
	const struct sigv4_pair fields[] = {
		{"grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"},
		{"assertion", (const char *)jwt.data},
	};
	return s3_grant_request(ret, account->token_url, "", fields, ARRAY_SIZE(fields), err);
}

/* ---- The other files ---- */

static int grant_user(const struct account *account, struct reterr *err, struct s3_grant *ret)
{
	const struct sigv4_pair fields[] = {
		{"grant_type", "refresh_token"},
		{"client_id", account->client_id},
		{"client_secret", account->client_secret},
		{"refresh_token", account->refresh_token},
	};
	return s3_grant_request(ret, account->token_url, "", fields, ARRAY_SIZE(fields), err);
}

static int grant_federated(const struct s3_variables *variables, const struct account *account,
			   struct reterr *err, struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf token = {0};

	if (!account->token_file[0] || account->impersonation_url[0] ||
	    strcmp(account->token_format, "json") == 0)
		return reterr_set(
			err, -EACCES,
			"an external_account must read its token from a text file, and cannot impersonate a service account: give the federated identity access to the bucket");
	const int r = s3_login_read(variables, account->token_file, err, &token);
	if (r < 0)
		return r;
	const struct sigv4_pair fields[] = {
		{"grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"},
		{"requested_token_type", "urn:ietf:params:oauth:token-type:access_token"},
		{"scope", SCOPE},
		{"audience", account->audience},
		{"subject_token_type", account->token_type},
		{"subject_token", (const char *)token.data},
	};
	return s3_grant_request(ret, account->token_url, "", fields, ARRAY_SIZE(fields), err);
}

static int grant_file(const struct s3_variables *variables, const char *path, struct reterr *err,
		      struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf text = {0};

	int r = s3_login_read(variables, path, err, &text);
	if (r < 0)
		return r;
	struct account *account = s3_secret_alloc(sizeof(*account));
	r = account ? parse_account(slice_of_text((const char *)text.data), account) : -ENOMEM;
	if (r < 0)
		(void)reterr_set(err, r, "%.200s: %s", path,
				 r == -ENOMEM ? strerror(-r)
					      : "it is not JSON, or has an overlong value");
	else if (strcmp(account->type, "service_account") == 0)
		r = grant_service_account(account, path, err, ret);
	else if (strcmp(account->type, "authorized_user") == 0)
		r = grant_user(account, err, ret);
	else if (strcmp(account->type, "external_account") == 0 &&
		 !variables->chain->source.path[0])
		r = grant_federated(variables, account, err, ret);
	else /* the author of a Kubernetes Secret must not make the driver send its files elsewhere */
		r = reterr_set(
			err, -EACCES,
			"%.200s: its type must be service_account or authorized_user; only GOOGLE_APPLICATION_CREDENTIALS in the environment may name an external_account",
			path);
	s3_secret_free(account, sizeof(*account));
	return r;
}

/* Returns the JSON file to use, or NULL. The last choice is that of `gcloud auth application-default login`. */
static const char *find_file(const struct s3_variables *variables, char path[static S3_PATH_SIZE])
{
	const char *named = s3_login_identity(variables, "GOOGLE_APPLICATION_CREDENTIALS");
	const char *config = s3_login_identity(variables, "CLOUDSDK_CONFIG");
	const char *home = s3_login_identity(variables, "HOME");

	if (named || (!config && !home))
		return named;
	(void)snprintf(path, S3_PATH_SIZE, "%s%s/application_default_credentials.json",
		       config ? config : home, config ? "" : "/.config/gcloud");
	return access(path, F_OK) == 0 ? path : NULL;
}

/* ---- The choice ---- */

static int grant_key(const char *id, const char *secret, struct reterr *err, struct s3_grant *ret)
{
	struct s3_credentials *key = ret->credentials;

	if (!id || !secret || !s3_is_printable(id))
		return reterr_set(
			err, -EACCES,
			"an HMAC key needs both GS_ACCESS_KEY_ID and GS_SECRET_ACCESS_KEY, each on one line");
	const int r =
		s3_copy_setting(err, key->key_id, sizeof(key->key_id), id, "GS_ACCESS_KEY_ID");
	return r < 0 ? r
		     : s3_copy_setting(err, key->secret, sizeof(key->secret), secret,
				       "GS_SECRET_ACCESS_KEY");
}

static int grant(const struct s3_variables *variables, struct reterr *err, struct s3_grant *ret)
{
	const char *id = s3_login_identity(variables, "GS_ACCESS_KEY_ID");
	const char *secret = s3_login_identity(variables, "GS_SECRET_ACCESS_KEY");
	const char *token = s3_login_identity(variables, "GOOGLE_OAUTH_ACCESS_TOKEN");
	const char *host = s3_login_address(variables, "GCE_METADATA_HOST");
	const struct s3_chain *chain = variables->chain;
	char path[S3_PATH_SIZE];

	if (variables->is_json)
		return grant_file(variables, chain->source.path, err, ret);
	if (id || secret)
		return grant_key(id, secret, err, ret);
	if (token)
		return s3_grant_token(ret, S3_CREDENTIALS_BEARER, slice_of_text(token),
				      "GOOGLE_OAUTH_ACCESS_TOKEN", err);
	const char *file = find_file(variables, path);
	if (file)
		return grant_file(variables, file, err, ret);
	if (!chain->asks_metadata)
		return reterr_set(
			err, -EACCES,
			"there are no Google credentials: set GOOGLE_APPLICATION_CREDENTIALS, or GS_ACCESS_KEY_ID and "
			"GS_SECRET_ACCESS_KEY, in %.200s; on GCE and GKE, use -o instance_role",
			chain->source.path[0] ? chain->source.path
					      : "the environment or in -o credentials=FILE");
	ret->metadata_header = "Metadata-Flavor: Google";
	return s3_grant_request(ret, host ? host : "169.254.169.254",
				"/computeMetadata/v1/instance/service-accounts/default/token", NULL,
				0, err);
}

static void find_endpoint(const struct s3_variables *variables, char ret[static S3_URL_SIZE])
{
	const char *host = s3_login_address(variables, "STORAGE_EMULATOR_HOST");

	if (host)
		(void)snprintf(ret, S3_URL_SIZE, "%s%s", strstr(host, "://") ? "" : "http://",
			       host);
}

const struct s3_login s3_login_google = {
	.name = "Google",
	.host = "storage.googleapis.com",
	.endpoint = find_endpoint,
	.grant = grant,
};
