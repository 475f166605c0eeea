/*
 * Google's credentials, in this order: an HMAC key, an access token, the JSON file of a service
 * account, a user or a federated workload, the metadata server of GCE and GKE, and the session of
 * `gcloud auth login`.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include "cloud/s3/providers/login.h"
#include "net/secret.h"

#define SCOPE "https://www.googleapis.com/auth/devstorage.read_write"
constexpr char IAM_SCOPE[] = "https://www.googleapis.com/auth/cloud-platform";
constexpr char TOKEN_URL[] = "https://oauth2.googleapis.com/token";

constexpr int TEXT_SIZE = 1024;
constexpr int SIGNATURE_SIZE_MAX = 1024;
constexpr int ASSERTION_LIFE_S = 3600;

/* The members of a JSON file; "" if absent. It lies in secret memory. */
struct account {
	char type[64], token_url[TEXT_SIZE];
	/* service_account */
	char email[TEXT_SIZE], private_key[8 * TEXT_SIZE];
	/* authorized_user */
	char client_id[TEXT_SIZE], client_secret[TEXT_SIZE], refresh_token[TEXT_SIZE];
	/* external_account */
	char audience[TEXT_SIZE], token_type[TEXT_SIZE], token_file[TEXT_SIZE];
	char token_format[64], token_field[TEXT_SIZE], impersonation_url[TEXT_SIZE];
	char source_url[S3_URL_SIZE], source_headers[16 * TEXT_SIZE], environment[64];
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
		{"url", ret->source_url, sizeof(ret->source_url), 2},
		{"environment_id", ret->environment, sizeof(ret->environment), 2},
		{"type", ret->token_format, sizeof(ret->token_format), 3}, /* in its format */
		{"subject_token_field_name", ret->token_field, TEXT_SIZE, 3},
		{nullptr, ret->source_headers, sizeof(ret->source_headers), 3},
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
	EVP_PKEY *key = text ? PEM_read_bio_PrivateKey(text, nullptr, nullptr, passphrase)
			     : nullptr;
	EVP_MD_CTX *context = EVP_MD_CTX_new();

	const bool done = key && context && EVP_PKEY_is_a(key, "RSA") &&
			  EVP_DigestSignInit(context, nullptr, EVP_sha256(), nullptr, key) == 1 &&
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
	CLEANUP(s3_secret_buf_done) struct buf jwt = {};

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

/* ---- A federated workload exchanges a token of its own platform (RFC 8693) ---- */

/* Sends REQUEST to a URL of the file, whose path may be secret. Any status but 200 is an error. */
static int ask(const struct s3_fetch *fetch, const struct http_request *request, struct reterr *err,
	       struct s3_reply *ret)
{
	const char *url = request->url, *scheme_end = strstr(url, "://");
	const char *host = scheme_end ? scheme_end + strlen("://") : url;
	char base[S3_URL_SIZE], who[128], why[TEXT_SIZE] = "";
	const struct s3_member members[] = {{"message", why, sizeof(why), 1},
					    {"message", why, sizeof(why), 2}};
	struct s3_endpoint server;

	(void)snprintf(base, sizeof(base), "%.*s", (int)(host + strcspn(host, "/?") - url), url);
	int r = s3_endpoint_parse(base, "", false, !request->body, err, &server);
	if (r < 0)
		return r;
	(void)snprintf(who, sizeof(who), "the identity service at %.80s", server.host);
	if (!server.tls && !server.loopback && !fetch->chain->asks_metadata)
		return reterr_set(
			err, -EACCES,
			"%s has no TLS: if it is a metadata service, allow it with -o instance_role",
			who);
	r = server.tls ? s3_fetch_http(fetch->sts, request, who, err, ret)
		       : s3_fetch_metadata(fetch, request, who, err, ret);
	if (r < 0 || ret->headers.status == 200)
		return r;
	bool shows = s3_members_parse(buf_slice(&ret->body), members, ARRAY_SIZE(members)) == 0 &&
		     why[0] && s3_is_printable(why) &&
		     !s3_secret_is_quoted(slice_of_text(strchrnul(url, '?')), why);
	for (size_t i = 0; i < request->header_count; i++)
		shows &= !s3_secret_is_quoted(slice_of_text(strchrnul(request->headers[i], ' ')),
					      why);
	return reterr_set(err, s3_fetch_status_error(ret->headers.status),
			  "%s returned HTTP %u%s%.200s", who, ret->headers.status,
			  shows ? ": " : "", shows ? why : "");
}

static int download_subject(const struct s3_fetch *fetch, struct account *account,
			    struct reterr *err, struct s3_reply *ret)
{
	struct http_request request = {.method = "GET", .url = account->source_url};
	char *rest = nullptr;

	for (const char *line = strtok_r(account->source_headers, "\n", &rest); line;
	     line = strtok_r(nullptr, "\n", &rest)) {
		if (request.header_count == HTTP_HEADERS_MAX || !s3_is_printable(line))
			return reterr_set(
				err, -EACCES,
				"a credential_source may have 16 headers of printable ASCII");
		request.headers[request.header_count++] = line;
	}
	return ask(fetch, &request, err, ret);
}

/* RET is zeroed, and then a secret C string. Without FETCH, a token at a URL stays nullptr. */
static int read_subject(const struct s3_variables *variables, const struct s3_fetch *fetch,
			struct account *account, struct reterr *err, struct buf *ret)
{
	CLEANUP(s3_reply_done) struct s3_reply source = {};

	if (!account->token_file[0] && !fetch)
		return 0;
	int r = account->token_file[0]
			? s3_login_read(variables, account->token_file, err, &source.body)
			: download_subject(fetch, account, err, &source);
	if (r < 0)
		return r;
	if (s3_secret_buf_init(ret, S3_DOCUMENT_SIZE_MAX + 1) < 0)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	struct slice text = slice_of_text((const char *)source.body.data);
	const struct s3_member token = {account->token_field, (char *)ret->data, ret->max, 1};
	ret->size = ret->max;
	memset(token.to, 0, token.size);
	while (text.size > 0 && text.data[text.size - 1] <= ' ')
		text.size--;
	if (strcmp(account->token_format, "json") == 0)
		r = s3_members_parse(text, &token, 1);
	else
		memcpy(token.to, text.data, text.size);
	if (r < 0 || !token.to[0])
		return reterr_set(
			err, -EACCES,
			"the credential_source gave no token: check its format and subject_token_field_name");
	return 0;
}

/* Replaces the federated identity's token by that of a service account. */
static int impersonate(const char *url, struct reterr *err, struct s3_grant *grant)
{
	static const char body[] = "{\"scope\":[\"" SCOPE "\"]}";
	CLEANUP(s3_secret_buf_done) struct buf header = {};
	CLEANUP(s3_reply_done) struct s3_reply reply = {};

	int r = s3_grant_exchange(grant, err);
	if (r < 0)
		return r;
	if (s3_secret_buf_init(&header, S3_DOCUMENT_SIZE_MAX) < 0 ||
	    buf_printf(&header, "Authorization: Bearer %s%c", grant->credentials->token, '\0') < 0)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	const struct http_request request = {
		.method = "POST",
		.url = url,
		.headers = {(const char *)header.data, "Content-Type: application/json"},
		.header_count = 2,
		.body = body,
		.body_size = strlen(body),
	};
	r = ask(grant->fetch, &request, err, &reply);
	if (r < 0)
		return r;
	r = s3_token_parse(buf_slice(&reply.body), grant->credentials);
	return r < 0 ? reterr_set(err, r, "the impersonation returned no usable accessToken") : 0;
}

static int grant_federated(const struct s3_variables *variables, struct account *account,
			   struct reterr *err, struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf token = {};
	const bool impersonates = account->impersonation_url[0] != '\0';

	if (account->environment[0] || !(account->token_file[0] || account->source_url[0]))
		return reterr_set(
			err, -EACCES,
			"an external_account must read its token from a file or a URL, not from AWS, a program or a certificate");
	int r = read_subject(variables, ret->fetch, account, err, &token);
	if (r < 0)
		return r;
	const struct sigv4_pair fields[] = {
		{"grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"},
		{"requested_token_type", "urn:ietf:params:oauth:token-type:access_token"},
		{"scope", impersonates ? IAM_SCOPE : SCOPE},
		{"audience", account->audience},
		{"subject_token_type", account->token_type},
		{"subject_token", (const char *)token.data},
	};
	r = s3_grant_request(ret, account->token_url, "", fields, ARRAY_SIZE(fields), err);
	return r == 0 && impersonates && ret->fetch
		       ? impersonate(account->impersonation_url, err, ret)
		       : r;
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
	ret->login = "gcloud auth application-default login";
	return s3_grant_request(ret, account->token_url, "", fields, ARRAY_SIZE(fields), err);
}

static int grant_file(const struct s3_variables *variables, const char *path, struct reterr *err,
		      struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf text = {};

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

static bool gcloud_has(const struct s3_variables *variables, const char *name,
		       char ret[static S3_PATH_SIZE])
{
	return s3_login_find(variables, "CLOUDSDK_CONFIG", "/.config/gcloud", name, ret);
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
	const char *file = s3_login_identity(variables, "GOOGLE_APPLICATION_CREDENTIALS");
	if (file || gcloud_has(variables, "application_default_credentials.json", path))
		return grant_file(variables, file ? file : path, err, ret);
	if (!chain->asks_metadata && !chain->source.path[0] &&
	    gcloud_has(variables, "credentials.db", path))
		return s3_grant_cli(ret, S3_CLI_GOOGLE, "gcloud auth login", err);
	if (!chain->asks_metadata)
		return reterr_set(
			err, -EACCES,
			"there are no Google credentials: set GOOGLE_APPLICATION_CREDENTIALS, or GS_ACCESS_KEY_ID and "
			"GS_SECRET_ACCESS_KEY, in %.200s; on GCE and GKE, use -o instance_role",
			chain->source.path[0]
				? chain->source.path
				: "the environment or in -o credentials=FILE, or run `gcloud auth login`");
	ret->metadata_header = "Metadata-Flavor: Google";
	return s3_grant_request(ret, host ? host : "169.254.169.254",
				"/computeMetadata/v1/instance/service-accounts/default/token",
				nullptr, 0, err);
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
	.lasting = "a service account's key in --credentials FILE, or --instance-role",
	.endpoint = find_endpoint,
	.grant = grant,
};
