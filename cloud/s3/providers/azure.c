/*
 * Azure's credentials, in this order: a connection string, an account key, a shared access signature
 * (SAS), a service principal's secret, a workload identity, the machine's managed identity, and the
 * session of `az login`.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include <openssl/evp.h>

#include "cloud/s3/providers/login.h"
#include "net/secret.h"

#define CONNECTION_STRING "AZURE_STORAGE_CONNECTION_STRING"
#define PUBLIC_SUFFIX "core.windows.net"
#define RESOURCE "https://storage.azure.com/"

/* The value of NAME in a list of "Name=value". Empty if it is absent, or LIST is nullptr. */
static struct slice find_value(const char *list, const char *separators, const char *name)
{
	const size_t length = strlen(name);

	for (const char *at = list; at && *at; at += strcspn(at, separators)) {
		at += strspn(at, separators);
		if (strncasecmp(at, name, length) == 0 && at[length] == '=')
			return (struct slice){.data = (const uint8_t *)at + length + 1,
					      .size = strcspn(at + length + 1, separators)};
	}
	return slice_of_text("");
}

static struct slice field(const char *connection_string, const char *name)
{
	return find_value(connection_string, "; \r\n", name);
}

struct slice s3_azure_sas_field(const char *sas, const char *name)
{
	return find_value(sas, "&", name);
}

static struct slice variable(const struct s3_variables *variables, const char *name)
{
	const char *value = s3_login_identity(variables, name);
	return slice_of_text(value ? value : "");
}

static void find_endpoint(const struct s3_variables *variables, char ret[static S3_URL_SIZE])
{
	const char *string = s3_login_identity(variables, CONNECTION_STRING);
	const char *url = s3_login_address(variables, "AZURE_STORAGE_SERVICE_ENDPOINT");
	if (!url)
		url = s3_login_address(variables, "AZURE_STORAGE_ENDPOINT");
	const struct slice blob = url ? slice_of_text(url) : field(string, "BlobEndpoint");
	const struct slice account = field(string, "AccountName");
	const struct slice suffix = field(string, "EndpointSuffix");

	if (blob.size > 0)
		(void)snprintf(ret, S3_URL_SIZE, "%.*s", (int)blob.size, (const char *)blob.data);
	else if (suffix.size > 0 && !slice_is_text(suffix, PUBLIC_SUFFIX))
		(void)snprintf(ret, S3_URL_SIZE, "https://%.*s.blob.%.*s", (int)account.size,
			       (const char *)account.data, (int)suffix.size,
			       (const char *)suffix.data);
}

int s3_azure_key_decode(const struct s3_credentials *credentials,
			uint8_t ret[static S3_SECRET_SIZE])
{
	const char *text = credentials->secret;
	const int size = EVP_DecodeBlock(ret, (const uint8_t *)text, (int)strlen(text));
	const int padding = (int)strspn(strchrnul(text, '='), "=");

	return size > padding ? size - padding : -EINVAL;
}

static int grant_key(struct slice text, struct reterr *err, struct s3_grant *ret)
{
	uint8_t key[S3_SECRET_SIZE];

	if (text.size < S3_SECRET_SIZE)
		memcpy(ret->credentials->secret, text.data, text.size);
	const int size = s3_azure_key_decode(ret->credentials, key);
	explicit_bzero(key, sizeof(key));
	if (size < 0)
		return reterr_set(
			err, -EACCES,
			"the storage account's key is not Base64: copy only the key, with its final \"==\". A SAS and a connection string have their own variables");
	return 0;
}

/* The time in the field NAME, or 0. It may lack the seconds, or the whole time of day. */
static uint64_t sas_time(const char *sas, const char *name)
{
	const struct slice value = s3_azure_sas_field(sas, name);
	char text[64] = "0000-00-00T00:00:00";
	uint64_t time_s = 0;

	for (size_t from = 0, to = 0;
	     from < value.size && value.data[from] != 'Z' && to + 1 < sizeof(text); to++) {
		const char *at = (const char *)value.data + from;
		const bool escaped = *at == '%' && value.size - from >= 3;
		text[to] =
			(char)(escaped ? strtol((char[]){at[1], at[2], '\0'}, nullptr, 16) : *at);
		from += escaped ? 3 : 1;
	}
	return s3_time_parse(text, &time_s) == 0 ? time_s : 0;
}

static int grant_sas(struct slice sas, struct reterr *err, struct s3_grant *ret)
{
	const uint8_t *mark =
		memchr(sas.data, '?', sas.size); /* the portal also offers whole URLs */

	if (mark)
		sas = (struct slice){.data = mark + 1,
				     .size = (size_t)(sas.data + sas.size - mark - 1)};
	if (!memmem(sas.data, sas.size, "sig=", strlen("sig=")))
		return reterr_set(err, -EACCES,
				  "the SAS has no signature: in a shell, put it in quotes");
	const int r = s3_grant_token(ret, S3_CREDENTIALS_SAS, sas, "the SAS", err);
	/* A user delegation SAS also ends with the key that has signed it. */
	const uint64_t own_s = sas_time(ret->credentials->token, "se");
	const uint64_t key_s = sas_time(ret->credentials->token, "ske");
	ret->credentials->end_s = key_s != 0 && key_s < own_s ? key_s : own_s;
	return r;
}

/* Asks Microsoft Entra ID with the application's SECRET or, if that is nullptr, with the token in FILE. */
static int grant_application(const struct s3_variables *variables, const char *secret,
			     const char *file, struct reterr *err, struct s3_grant *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf assertion = {};
	const char *tenant = s3_login_identity(variables, "AZURE_TENANT_ID");
	const char *client = s3_login_identity(variables, "AZURE_CLIENT_ID");
	const char *authority = s3_login_address(variables, "AZURE_AUTHORITY_HOST");
	char path[S3_PATH_SIZE];

	if (!tenant || !client)
		return reterr_set(err, -EACCES, "%s needs AZURE_TENANT_ID and AZURE_CLIENT_ID",
				  secret ? "AZURE_CLIENT_SECRET" : "AZURE_FEDERATED_TOKEN_FILE");
	const int r = secret ? 0 : s3_login_read(variables, file, err, &assertion);
	if (r < 0)
		return r;
	const struct sigv4_pair fields[] = {
		{"grant_type", "client_credentials"},
		{"scope", RESOURCE ".default"},
		{"client_id", client},
		{"client_secret", secret},
		{"client_assertion_type",
		 secret ? nullptr : "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"},
		{"client_assertion", (const char *)assertion.data},
	};
	(void)snprintf(path, sizeof(path), "/%s/oauth2/v2.0/token", tenant);
	return s3_grant_request(ret, authority ? authority : "login.microsoftonline.com", path,
				fields, ARRAY_SIZE(fields), err);
}

static int grant_managed(const struct s3_variables *variables, struct reterr *err,
			 struct s3_grant *ret)
{
	const char *host = s3_login_address(variables, "AZURE_POD_IDENTITY_AUTHORITY_HOST");
	const struct sigv4_pair fields[] = {
		{"api-version", "2018-02-01"},
		{"resource", RESOURCE},
		{"client_id", s3_login_identity(variables, "AZURE_CLIENT_ID")},
	};

	ret->metadata_header = "Metadata: true";
	ret->awaits_404 = true;
	return s3_grant_request(ret, host ? host : "169.254.169.254",
				"/metadata/identity/oauth2/token", fields, ARRAY_SIZE(fields), err);
}

static int grant_identity(const struct s3_variables *variables, struct reterr *err,
			  struct s3_grant *ret)
{
	const char *secret = s3_login_identity(variables, "AZURE_CLIENT_SECRET");
	const char *file = s3_login_identity(variables, "AZURE_FEDERATED_TOKEN_FILE");
	const char *path = variables->chain->source.path;
	char profile[S3_PATH_SIZE];

	if (secret || file)
		return grant_application(variables, secret, file, err, ret);
	if (variables->chain->asks_metadata)
		return grant_managed(variables, err, ret);
	/* A certificate is not supported, but it shows that another identity is meant. */
	if (!*path && !s3_variable("AZURE_CLIENT_CERTIFICATE_PATH") &&
	    s3_login_find(variables, "AZURE_CONFIG_DIR", "/.azure", "azureProfile.json", profile))
		return s3_grant_cli(ret, S3_CLI_AZURE, "az login", err);
	return reterr_set(
		err, -EACCES,
		"there are no Azure credentials: set AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN or " CONNECTION_STRING
		" in %.200s; for a managed identity, use -o instance_role",
		*path ? path : "the environment or in -o credentials=FILE, or run `az login`");
}

static int grant(const struct s3_variables *variables, struct reterr *err, struct s3_grant *ret)
{
	const char *string = s3_login_identity(variables, CONNECTION_STRING);
	const char *ours = variables->chain->account;
	struct slice account = field(string, "AccountName"), key = field(string, "AccountKey");
	struct slice sas = field(string, "SharedAccessSignature");

	if (!string) {
		account = variable(variables, "AZURE_STORAGE_ACCOUNT");
		sas = variable(variables, "AZURE_STORAGE_SAS_TOKEN");
		key = variable(variables, "AZURE_STORAGE_KEY");
		if (key.size == 0)
			key = variable(variables, "AZURE_STORAGE_ACCOUNT_KEY");
	}
	if (key.size == 0 && sas.size == 0)
		return string ? reterr_set(
					err, -EACCES,
					CONNECTION_STRING
					" has no AccountKey or SharedAccessSignature: in a shell, put it in quotes")
			      : grant_identity(variables, err, ret);
	if (*ours && account.size > 0 && !slice_is_text(account, ours))
		return reterr_set(
			err, -EACCES,
			"%s names another storage account than \"%s\": the URL is az://ACCOUNT/CONTAINER/PREFIX",
			string ? CONNECTION_STRING : "AZURE_STORAGE_ACCOUNT", ours);
	return key.size > 0 ? grant_key(key, err, ret) : grant_sas(sas, err, ret);
}

const struct s3_login s3_login_azure = {
	.name = "Azure",
	.host = "blob." PUBLIC_SUFFIX,
	.lasting = "a service principal or account key in --credentials FILE, or --instance-role",
	.endpoint = find_endpoint,
	.grant = grant,
};
