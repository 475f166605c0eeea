/* Reads the variables of Azure and Google, and exchanges their grants for access tokens. */
#include "cloud/s3/providers/login.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/os/home.h"
#include "base/os/secret_file.h"
#include "base/text/decimal.h"
#include "cloud/s3/ini.h"
#include "net/secret.h"

constexpr int LIFE_MAX_S = 24 * 3600;

/* ---- Variables ---- */

static const char *from_file(const struct s3_variables *variables, const char *name)
{
	const char *found = nullptr;

	for (size_t at = 0; at < variables->file.size;) {
		const char *key = (const char *)variables->file.data + at;
		const char *value = key + strlen(key) + 1;
		if (strcasecmp(key, name) == 0)
			found = *value ? value : nullptr;
		at += strlen(key) + strlen(value) + 2;
	}
	return found;
}

const char *s3_login_identity(const struct s3_variables *variables, const char *name)
{
	return variables->chain->source.path[0] ? from_file(variables, name) : s3_variable(name);
}

const char *s3_login_address(const struct s3_variables *variables, const char *name)
{
	const char *value = s3_variable(name);
	return value ? value : from_file(variables, name);
}

int s3_login_read(const struct s3_variables *variables, const char *path, struct reterr *err,
		  struct buf *ret)
{
	char whole[S3_PATH_SIZE + PATH_MAX], room[PATH_MAX];

	path = home_expand(path, room);
	(void)snprintf(whole, sizeof(whole), "%s/%s", variables->chain->directory, path);
	path = path[0] == '/' ? path : whole;
	return secret_file_check_path(path, err) < 0 ? -EACCES
						     : s3_fetch_token_file(path, err, ret);
}

bool s3_login_find(const struct s3_variables *variables, const char *variable, const char *in_home,
		   const char *name, char ret[static S3_PATH_SIZE])
{
	const char *named = s3_login_identity(variables, variable);
	const char *top = named ? named : s3_login_identity(variables, "HOME");

	if (!top)
		return false;
	const bool relative = top[0] != '/';
	const int length = snprintf(ret, S3_PATH_SIZE, "%s%s%s%s/%s",
				    relative ? variables->chain->directory : "",
				    relative ? "/" : "", top, named ? "" : in_home, name);
	return length < S3_PATH_SIZE && access(ret, F_OK) == 0;
}

/* Azure's portal offers a connection string or a SAS without the name of a variable. */
static void name_bare_value(struct s3_ini_property *line)
{
	static const struct {
		const char *mark, *name;
	} kinds[] = {
		{"AccountKey=", "AZURE_STORAGE_CONNECTION_STRING"},
		{"SharedAccessSignature=", "AZURE_STORAGE_CONNECTION_STRING"},
		{"sig=", "AZURE_STORAGE_SAS_TOKEN"},
	};
	const uint8_t *start = line->name.data, *end = line->raw.data + line->raw.size;
	const size_t quote = strchr("\"'", *start) && end[-1] == *start;
	const struct slice whole = {.data = start + quote,
				    .size = (size_t)(end - start) - 2 * quote};

	for (size_t i = 0; i < ARRAY_SIZE(kinds) && !memchr(line->name.data, '_', line->name.size);
	     i++)
		if (memmem(whole.data, whole.size, kinds[i].mark, strlen(kinds[i].mark)))
			*line = (struct s3_ini_property){.name = slice_of_text(kinds[i].name),
							 .value = whole};
}

static int parse_file(void *arg, struct slice text, unsigned *ret_line)
{
	constexpr int ADDED_NAMES_SIZE = 256;
	struct s3_variables *variables = arg;
	struct s3_ini ini = {.rest = text, .exports = true};
	struct s3_ini_property line;
	size_t first = 0;

	while (first < text.size && text.data[first] <= ' ')
		first++;
	variables->is_json = first < text.size && text.data[first] == '{';
	int r = s3_secret_buf_init(&variables->file, text.size + ADDED_NAMES_SIZE);
	while (r >= 0 && !variables->is_json && (r = s3_ini_next(&ini, &line)) > 0) {
		if (r != S3_INI_PROPERTY)
			continue;
		name_bare_value(&line);
		r = buf_printf(&variables->file, "%.*s%c%.*s%c", (int)line.name.size,
			       (const char *)line.name.data, '\0', (int)line.value.size,
			       (const char *)line.value.data, '\0');
	}
	*ret_line = ini.line;
	return r;
}

static void variables_done(struct s3_variables *variables)
{
	s3_secret_buf_done(&variables->file);
}

/* ---- Grants ---- */

int s3_grant_cli(struct s3_grant *grant, enum s3_cli cli, const char *login, struct reterr *err)
{
	grant->login = login;
	return grant->fetch ? s3_cli_fetch(grant->fetch, cli, login, err, grant->credentials) : 0;
}

int s3_grant_token(struct s3_grant *grant, enum s3_credentials_kind kind, struct slice token,
		   const char *what, struct reterr *err)
{
	char *to = grant->credentials->token;

	grant->token = what;
	grant->credentials->kind = kind;
	if (snprintf(to, S3_SESSION_TOKEN_SIZE, "%.*s", (int)token.size,
		     (const char *)token.data) >= S3_SESSION_TOKEN_SIZE ||
	    !s3_is_printable(to) || strpbrk(to, " #\""))
		return reterr_set(err, -EACCES, "%s must be one word of at most 14 KiB", what);
	return 0;
}

int s3_grant_request(struct s3_grant *grant, const char *base, const char *path,
		     const struct sigv4_pair *fields, size_t count, struct reterr *err)
{
	const bool metadata = grant->metadata_header != nullptr;
	int length = (int)strlen(base);

	while (*path && length > 0 && base[length - 1] == '/')
		length--;
	(void)snprintf(grant->url, sizeof(grant->url), "%s%.*s%s",
		       strstr(base, "://") ? ""
		       : metadata          ? "http://"
					   : "https://",
		       length, base, path);
	int r = s3_endpoint_parse_path(grant->url, metadata || s3_switch("PROTOFS_S3_ALLOW_HTTP"),
				       err, &grant->server);
	if (r < 0)
		return r;
	r = s3_fetch_form(fields, count, &grant->form);
	if (r < 0)
		return reterr_set(err, r, "cannot build the request for a token: %s", strerror(-r));
	const size_t used = strlen(grant->url);
	if (metadata && grant->form.size > 0)
		(void)snprintf(grant->url + used, sizeof(grant->url) - used, "?%.*s",
			       (int)grant->form.size, (const char *)grant->form.data);
	return 0;
}

static void grant_done(struct s3_grant *grant)
{
	s3_secret_buf_done(&grant->form);
	s3_credentials_unref(grant->credentials);
}

static int find_grant(struct s3_variables *variables, struct reterr *err, struct s3_grant *ret)
{
	const struct s3_chain *chain = variables->chain;
	const int r = chain->source.path[0]
			      ? s3_file_parse(chain->source.path, true, parse_file, variables, err)
			      : 0;

	return r < 0 ? r : chain->login->grant(variables, err, ret);
}

/* ---- The token service ---- */

struct answer {
	char expires_in[24], error[128], description[4096];
};

/* Whether TEXT repeats a part of the form's last field, which is its secret. */
static bool quotes_secret(const char *text, const struct buf *form)
{
	const uint8_t *secret = memrchr(form->data, '=', form->size);

	return secret && s3_secret_is_quoted(
				 (struct slice){.data = secret,
						.size = (size_t)(form->data + form->size - secret)},
				 text);
}

static int refusal(const struct s3_grant *grant, unsigned status, const struct answer *answer,
		   const char *who, struct reterr *err)
{
	const bool metadata = grant->metadata_header != nullptr;
	char why[256];

	(void)snprintf(why, sizeof(why), "%.40s%s%.200s", answer->error,
		       answer->description[0] ? ": " : "", answer->description);
	why[strcspn(why, "\r\n")] = '\0';
	if (!s3_is_printable(why) || (!metadata && quotes_secret(why, &grant->form)))
		why[0] = '\0';
	/* Azure's metadata service answers 410 while it is being updated. */
	const bool passing = metadata && (status == 410 || (status == 404 && grant->awaits_404));
	const int r = passing ? -EAGAIN : s3_fetch_status_error(status);
	if (grant->login && r == -EACCES)
		return reterr_set(err, r, "%s returned HTTP %u %s; run `%s`", who, status, why,
				  grant->login);
	return reterr_set(err, r, "%s returned HTTP %u%s%s%s", who, status, why[0] ? " " : "", why,
			  metadata && r == -EACCES ? "; attach an identity to this machine" : "");
}

static int take_reply(const struct s3_grant *grant, const struct s3_reply *reply, const char *who,
		      struct reterr *err)
{
	struct s3_credentials *credentials = grant->credentials;
	struct answer answer = {};
	const struct s3_member members[] = {
		{"access_token", credentials->token, sizeof(credentials->token), 1},
		{"expires_in", answer.expires_in, sizeof(answer.expires_in), 1},
		{"error", answer.error, sizeof(answer.error), 1},
		{"error_description", answer.description, sizeof(answer.description), 1},
	};
	uint64_t life_s = 0;

	const int r = s3_members_parse(buf_slice(&reply->body), members, ARRAY_SIZE(members));
	if (reply->headers.status != 200)
		return refusal(grant, reply->headers.status, &answer, who, err);
	if (r < 0 || !credentials->token[0] || !s3_is_printable(credentials->token) ||
	    decimal_parse_digits(answer.expires_in, &life_s) < 0)
		return reterr_set(err, r == -ENOMEM ? r : -EACCES,
				  "%s returned no usable access_token and expires_in", who);
	credentials->kind = S3_CREDENTIALS_BEARER;
	credentials->expires_s = grant->now_s + (life_s < LIFE_MAX_S ? life_s : LIFE_MAX_S);
	return 0;
}

int s3_grant_exchange(struct s3_grant *grant, struct reterr *err)
{
	CLEANUP(s3_reply_done) struct s3_reply reply = {};
	const bool metadata = grant->metadata_header != nullptr;
	struct http_request request = {.method = "GET",
				       .url = grant->url,
				       .headers = {grant->metadata_header},
				       .header_count = 1};
	char who[128];

	if (!metadata) {
		request.method = "POST";
		request.headers[0] = "Content-Type: application/x-www-form-urlencoded";
		request.body = grant->form.data;
		request.body_size = grant->form.size;
	}
	(void)snprintf(who, sizeof(who), "the %s service at %.80s", metadata ? "metadata" : "token",
		       grant->server.host);
	const int r = metadata ? s3_fetch_metadata(grant->fetch, &request, who, err, &reply)
			       : s3_fetch_http(grant->fetch->sts, &request, who, err, &reply);
	grant->url[0] = '\0';
	return r < 0 ? r : take_reply(grant, &reply, who, err);
}

int s3_login_fetch(const struct s3_fetch *fetch, struct reterr *err, struct s3_credentials *ret)
{
	CLEANUP(variables_done) struct s3_variables variables = {.chain = fetch->chain};
	CLEANUP(grant_done) struct s3_grant grant = {.credentials = s3_credentials_ref(ret)};

	grant.fetch = fetch;
	grant.now_s = fetch->clock->wall_ns(fetch->clock) / SECOND_NS;
	const int r = find_grant(&variables, err, &grant);
	return r == 0 && grant.url[0] ? s3_grant_exchange(&grant, err) : r;
}

/* ---- Settings ---- */

static int init_chain(const struct s3_login *login, const struct s3_options *options,
		      struct reterr *err, struct s3_chain *chain)
{
	const char *file = options->credentials_file;

	chain->origin = S3_ORIGIN_LOGIN;
	chain->login = login;
	chain->asks_metadata = options->instance_role || s3_switch("PROTOFS_MANAGED_IDENTITY");
	(void)snprintf(chain->account, sizeof(chain->account), "%s",
		       options->account ? options->account : "");
	if (!getcwd(chain->directory, sizeof(chain->directory)))
		strcpy(chain->directory, ".");
	if (!file || !*file)
		file = s3_variable("PROTOFS_CREDENTIALS_FILE");
	if (file && secret_file_check_path(file, err) < 0)
		return -EINVAL;
	return file ? s3_absolute_path(file, chain->source.path, err) : 0;
}

static int take_profile(const struct s3_variables *variables, struct reterr *err,
			struct s3_profile *ret)
{
	const char *ca_bundle = from_file(variables, "ca_bundle");
	const char *proxy_login = from_file(variables, "proxy_login");
	char url[S3_URL_SIZE] = "";

	variables->chain->login->endpoint(variables, url);
	int r = s3_copy_setting(err, ret->endpoint, sizeof(ret->endpoint), url, "the endpoint");
	if (r == 0 && ca_bundle)
		r = s3_copy_setting(err, ret->ca_bundle, sizeof(ret->ca_bundle), ca_bundle,
				    "ca_bundle");
	if (r == 0 && proxy_login)
		r = s3_copy_setting(err, ret->proxy_login, sizeof(ret->proxy_login), proxy_login,
				    "proxy_login");
	return r;
}

int s3_login_resolve(const struct s3_login *login, const struct s3_options *options,
		     struct reterr *err, struct s3_profile *ret_profile, struct s3_chain *ret)
{
	CLEANUP(variables_done) struct s3_variables variables = {.chain = ret};
	CLEANUP(grant_done) struct s3_grant grant = {};

	if (s3_credentials_new(&grant.credentials) < 0)
		return reterr_set(err, -ENOMEM, "%s", strerror(ENOMEM));
	int r = init_chain(login, options, err, ret);
	if (r == 0)
		r = find_grant(&variables, err, &grant);
	if (r == -EINVAL || r == -ENOMEM)
		return r;
	if (r < 0) { /* a missing file must not look like a missing bucket */
		if (err)
			err->code = -EACCES;
		return -EACCES;
	}
	if (!grant.metadata_header)
		ret->sts = grant.server;
	(void)snprintf(ret->lifetime.login, sizeof(ret->lifetime.login), "%s",
		       grant.login ? grant.login : "");
	ret->lifetime.token = grant.token;
	ret->lifetime.end_s = grant.credentials->end_s;
	ret->lifetime.in_file = ret->source.path[0] != '\0';
	ret->lifetime.lasting = login->lasting;
	return take_profile(&variables, err, ret_profile);
}

void s3_login_environment_endpoint(const struct s3_login *login, const struct s3_options *options,
				   char ret[static S3_URL_SIZE])
{
	struct s3_chain chain = {};

	ret[0] = '\0';
	if (init_chain(login, options, nullptr, &chain) == 0)
		login->endpoint(&(struct s3_variables){.chain = &chain}, ret);
}
