/* Resolves the S3 settings and keys from options, the environment and AWS profiles. */
#include "cloud/s3/settings.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "cloud/s3/proxy.h"
#include "cloud/s3/resolved.h"

/* State of s3_settings_load(). */
struct loading {
	const struct s3_options *options;
	struct s3_settings *settings;
	struct s3_profile profile; /* merged from all files; the first value wins */
	struct reterr *err;
};

static const char *given(const char *text)
{
	return text && *text ? text : nullptr;
}

/* nullptr for S3. AWS's variables and files do not apply to the other services. */
static const struct s3_login *login_of(const struct s3_options *options)
{
	return s3_dialect_of(options->service)->login;
}

/* ---- Bucket and prefix ---- */

/* Rejects components that a URL would normalize, and bytes that a listing cannot return. */
static bool prefix_valid(const char *prefix)
{
	for (const char *at = prefix; *at; at++) {
		if ((unsigned char)*at < ' ' || *at == 0x7f || *at == '%')
			return false;
	}
	for (const char *at = prefix;; at++) {
		size_t length = strcspn(at, "/");
		if (length == 0 || (length <= 2 && strspn(at, ".") >= length))
			return false;
		at += length;
		if (*at == '\0')
			return true;
	}
}

int s3_check_bucket_kind(const char *bucket, struct reterr *err)
{
	/* AWS reserves these for directory buckets and their access points. */
	static const char *const suffixes[] = {"--x-s3", "--xa-s3"};
	const size_t length = strcspn(bucket, "/");

	for (size_t i = 0; i < ARRAY_SIZE(suffixes); i++) {
		const size_t size = strlen(suffixes[i]);
		if (length > size && strncasecmp(bucket + length - size, suffixes[i], size) == 0)
			return reterr_set(
				err, -EINVAL,
				"\"%.*s\" is an S3 Express directory bucket, whose listings are not sorted: use a general purpose bucket",
				(int)length, bucket);
	}
	return 0;
}

static int check_account(const char *account, struct reterr *err)
{
	const size_t length = strspn(account, "abcdefghijklmnopqrstuvwxyz0123456789");

	if (length >= 3 && length <= 24 && !account[length])
		return 0;
	return reterr_set(
		err, -EINVAL,
		"invalid storage account \"%.80s\": in az://ACCOUNT/CONTAINER/PREFIX, it has 3 to 24 lower-case letters and digits",
		account);
}

static int take_place(struct loading *loading)
{
	const struct s3_options *options = loading->options;
	struct s3_settings *settings = loading->settings;
	const char *prefix = given(options->prefix);

	settings->service = options->service;
	if (options->account && check_account(options->account, loading->err) < 0)
		return -EINVAL;
	if (!options->bucket || !s3_bucket_valid(options->bucket))
		return reterr_set(loading->err, -EINVAL,
				  "invalid bucket name \"%.80s\": use 3 to 63 letters, digits, "
				  "dots and dashes",
				  options->bucket ? options->bucket : "");
	if (s3_check_bucket_kind(options->bucket, loading->err) < 0)
		return -EINVAL;
	(void)snprintf(settings->bucket, sizeof(settings->bucket), "%s", options->bucket);
	if (!prefix)
		return 0;
	if (!prefix_valid(prefix))
		return reterr_set(loading->err, -EINVAL,
				  "prefix \"%.200s\": empty components, \".\", \"..\", percent "
				  "signs and control characters are not allowed",
				  prefix);
	int r = s3_copy_setting(loading->err, settings->prefix, sizeof(settings->prefix) - 1,
				prefix, "the prefix");
	if (r == 0)
		strcat(settings->prefix, "/");
	return r;
}

/* ---- How objects are stored ---- */

/* The spelling that S3 wants for the sse KIND; nullptr if there is none. */
static const char *find_sse(const char *kind)
{
	static const char *const kinds[] = {"AES256", "aws:kms", "aws:kms:dsse"};

	for (size_t i = 0; i < ARRAY_SIZE(kinds); i++)
		if (strcasecmp(kind, kinds[i]) == 0)
			return kinds[i];
	return nullptr;
}

static int take_encryption(struct loading *loading)
{
	struct cloud_storage *storage = &loading->settings->storage;
	const char *kind = given(loading->options->sse),
		   *key = given(loading->options->sse_kms_key);

	const char *sse = kind ? find_sse(kind) : "";
	if (!sse)
		return reterr_set(loading->err, -EINVAL,
				  "sse is \"%.40s\": it must be AES256, aws:kms or aws:kms:dsse",
				  kind);
	(void)snprintf(storage->sse, sizeof(storage->sse), "%s", sse);
	if (!key)
		return 0;
	if (strcmp(sse, "AES256") == 0 || !s3_is_printable(key))
		return reterr_set(
			loading->err, -EINVAL,
			"sse_kms_key takes the id, ARN or alias of a key, and needs sse=aws:kms");
	return s3_copy_setting(loading->err, storage->kms_key, sizeof(storage->kms_key), key,
			       "sse_kms_key");
}

bool s3_is_archive_class(const char *name)
{
	return strcasecmp(name, "GLACIER") == 0 || strcasecmp(name, "DEEP_ARCHIVE") == 0;
}

/* Other servers have classes of their own, so only those known to be archives are refused. */
static int take_storage_class(struct loading *loading)
{
	struct s3_settings *settings = loading->settings;
	const char *name = given(loading->options->storage_class);
	if (!name)
		return 0;
	if (s3_is_archive_class(name))
		return reterr_set(
			loading->err, -EINVAL,
			"objects of storage class %s cannot be read until they are restored: "
			"use GLACIER_IR or STANDARD_IA",
			name);
	if (!s3_is_printable(name) || strchr(name, ' '))
		return reterr_set(loading->err, -EINVAL,
				  "storage_class takes a name such as STANDARD_IA");
	return s3_copy_setting(loading->err, settings->storage.class,
			       sizeof(settings->storage.class), name, "storage_class");
}

int s3_options_check_storage(const struct s3_options *options, struct reterr *err)
{
	struct s3_settings settings = {};
	struct loading loading = {.options = options, .settings = &settings, .err = err};
	int r = take_encryption(&loading);
	return r < 0 ? r : take_storage_class(&loading);
}

/* ---- Region and endpoint ---- */

static const char *first_of(const char *a, const char *b, const char *c, const char *d)
{
	return given(a) ? a : given(b) ? b : given(c) ? c : given(d);
}

static int take_region(struct loading *loading)
{
	const char *region = first_of(loading->options->region, s3_variable("AWS_REGION"),
				      s3_variable("AWS_DEFAULT_REGION"), loading->profile.region);
	if (login_of(loading->options))
		region = "none";
	if (!region)
		region = "us-east-1";
	char *to = loading->settings->region;
	int r = s3_copy_setting(loading->err, to, sizeof(loading->settings->region), region,
				"the region");
	for (; r == 0 && *to; to++)
		*to = (char)tolower((unsigned char)*to);
	if (r == 0 && !s3_region_valid(loading->settings->region))
		r = reterr_set(loading->err, -EINVAL, "invalid region \"%.80s\"", region);
	return r;
}

/* Reads a boolean from VARIABLE, or else from the profile. */
static int take_switch(const struct loading *loading, const char *variable, const char *profile,
		       bool *ret)
{
	const char *text = first_of(s3_variable(variable), profile, nullptr, nullptr);
	*ret = text && strcasecmp(text, "true") == 0;
	if (!text || *ret || strcasecmp(text, "false") == 0)
		return 0;
	return reterr_set(
		loading->err, -EINVAL,
		"%s, or its equivalent in the profile, is \"%.40s\": it must be true or false",
		variable, text);
}

/* VARIABLE and OF_PROFILE are specific to a service. RET is nullptr for AWS's own endpoint. */
static int find_endpoint(const struct loading *loading, const char *variable,
			 const char *of_profile, const char **ret)
{
	const struct s3_profile *profile = &loading->profile;
	bool ignored = false;
	int r = take_switch(loading, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
			    profile->ignore_endpoints, &ignored);
	*ret = ignored ? nullptr
		       : first_of(s3_variable(variable), s3_variable("AWS_ENDPOINT_URL"),
				  of_profile, profile->endpoint);
	return r;
}

static bool allows_http(const struct loading *loading)
{
	return loading->options->allow_http || s3_switch("PROTOFS_S3_ALLOW_HTTP");
}

static int take_sts(struct loading *loading)
{
	struct s3_settings *settings = loading->settings;
	struct s3_chain *chain = &settings->chain;
	const char *url = given(loading->options->sts_endpoint);
	if (chain->role_count == 0)
		return 0;
	memcpy(chain->region, settings->region, sizeof(chain->region));
	bool dual_stack = false;
	int r = take_switch(loading, "AWS_USE_DUALSTACK_ENDPOINT", loading->profile.dual_stack,
			    &dual_stack);
	s3_endpoint_sts(settings->region, settings->endpoint.fips, dual_stack, &chain->sts);
	if (r == 0 && !url)
		r = find_endpoint(loading, "AWS_ENDPOINT_URL_STS", loading->profile.sts_endpoint,
				  &url);
	if (r < 0 || !url)
		return r;
	return s3_endpoint_parse_path(url, allows_http(loading), loading->err, &chain->sts);
}

static int take_s3_endpoint(struct loading *loading)
{
	const struct s3_options *options = loading->options;
	struct s3_endpoint *endpoint = &loading->settings->endpoint;
	const char *url = given(options->endpoint), *style = loading->profile.addressing_style;
	bool fips = false, dual_stack = false;

	int r = url ? 0
		    : find_endpoint(loading, "AWS_ENDPOINT_URL_S3", loading->profile.s3_endpoint,
				    &url);
	if (r == 0)
		r = take_switch(loading, "AWS_USE_FIPS_ENDPOINT", loading->profile.fips, &fips);
	if (r == 0)
		r = take_switch(loading, "AWS_USE_DUALSTACK_ENDPOINT",
				first_of(loading->profile.s3_dual_stack,
					 loading->profile.dual_stack, nullptr, nullptr),
				&dual_stack);
	if (r == 0 && url && (fips || dual_stack))
		r = reterr_set(loading->err, -EINVAL,
			       "%s select an AWS endpoint, but another endpoint is given: unset "
			       "one of them",
			       fips ? "AWS_USE_FIPS_ENDPOINT and use_fips_endpoint"
				    : "AWS_USE_DUALSTACK_ENDPOINT and use_dualstack_endpoint");
	if (r == 0 && fips && strncmp(loading->settings->region, "cn-", 3) == 0)
		r = reterr_set(loading->err, -EINVAL, "AWS has no FIPS endpoints in China");
	if (r == 0)
		r = s3_endpoint_parse(url, loading->settings->bucket,
				      options->virtual_host || strcasecmp(style, "virtual") == 0,
				      allows_http(loading), loading->err, endpoint);
	if (r < 0)
		return r;
	if (!options->virtual_host && strcasecmp(style, "path") == 0)
		endpoint->virtual_host = false;
	endpoint->fips = fips;
	endpoint->dual_stack = dual_stack;
	return 0;
}

/* Azure's own host names begin with the account. A token would be valid at another account's too. */
static int check_account_host(const char *account, const char *host, struct reterr *err)
{
	const size_t length = strcspn(host, ".");

	if (strcasestr(host, ".fabric.microsoft.com"))
		return reterr_set(err, -EINVAL,
				  "OneLake cannot list from a given key: use a storage account");
	if (strcasestr(host, ".blob.core.") &&
	    (length != strlen(account) || strncasecmp(host, account, length) != 0))
		return reterr_set(
			err, -EINVAL,
			"the endpoint %.200s belongs to another storage account than \"%s\"", host,
			account);
	return 0;
}

static int take_endpoint(struct loading *loading)
{
	const struct s3_options *options = loading->options;
	const struct s3_login *login = login_of(options);
	struct s3_endpoint *endpoint = &loading->settings->endpoint;
	const char *account = options->account;
	char own[S3_ENDPOINT_SIZE];

	if (!login)
		return take_s3_endpoint(loading);
	(void)snprintf(own, sizeof(own), "https://%s%s%s", account ? account : "",
		       account ? "." : "", login->host);
	const int r = s3_endpoint_parse_path(
		first_of(options->endpoint, loading->profile.endpoint, own, nullptr),
		allows_http(loading), loading->err, endpoint);
	return r == 0 && account ? check_account_host(account, endpoint->host, loading->err) : r;
}

static int take_proxies(struct loading *loading)
{
	struct s3_settings *settings = loading->settings;
	struct s3_chain *chain = &settings->chain;
	const char *login = loading->profile.proxy_login;

	int r = s3_proxy_choose(loading->options, &settings->endpoint, login, loading->err,
				&settings->proxy);
	if (r < 0 || !chain->sts.host[0])
		return r;
	return s3_proxy_choose(loading->options, &chain->sts, login, loading->err,
			       &chain->sts_proxy);
}

static int take_ca_bundle(struct loading *loading)
{
	struct s3_settings *settings = loading->settings;
	const char *variable = login_of(loading->options) ? nullptr : s3_variable("AWS_CA_BUNDLE");
	const char *path = first_of(loading->options->ca_bundle, variable,
				    loading->profile.ca_bundle, nullptr);
	if (!path)
		return 0;
	int r = s3_absolute_path(path, settings->ca_bundle, loading->err);
	if (r == 0 && access(settings->ca_bundle, R_OK) < 0)
		r = reterr_set(loading->err, -EINVAL, "CA bundle %s: %s", settings->ca_bundle,
			       strerror(errno));
	return r;
}

static const char *profile_name(const struct s3_options *options)
{
	return first_of(options->profile, s3_variable("AWS_PROFILE"),
			s3_variable("AWS_DEFAULT_PROFILE"), "default");
}

static int take_identity(struct loading *loading)
{
	const struct s3_login *login = login_of(loading->options);

	if (login)
		return s3_login_resolve(login, loading->options, loading->err, &loading->profile,
					&loading->settings->chain);
	return s3_chain_resolve(loading->options, profile_name(loading->options), loading->err,
				&loading->profile, &loading->settings->chain);
}

bool s3_find_sts_to_save(const struct s3_options *options, char ret[static S3_STS_URL_SIZE])
{
	CLEANUP(s3_settings_done) struct s3_settings settings = {};
	struct loading loading = {.options = options, .settings = &settings};
	const struct s3_endpoint *sts = &settings.chain.sts;

	/* Without these, one profile names both the identity and its STS, and may be edited. */
	if (!s3_variable("AWS_ENDPOINT_URL_STS") && !s3_variable("AWS_ENDPOINT_URL") &&
	    !s3_variable("AWS_WEB_IDENTITY_TOKEN_FILE"))
		return false;
	if (take_identity(&loading) < 0 || settings.chain.role_count == 0 ||
	    take_sts(&loading) < 0 || sts->aws)
		return false;
	s3_endpoint_sts_url(sts, ret);
	return true;
}

bool s3_find_proxy_to_save(const struct s3_options *options, char ret[static S3_PROXY_URL_SIZE])
{
	/* The choice does not depend on the bucket's name. */
	CLEANUP(s3_settings_done) struct s3_settings settings = {.bucket = "any"};
	struct loading loading = {.options = options, .settings = &settings};

	if (take_identity(&loading) < 0 || take_endpoint(&loading) < 0 ||
	    take_proxies(&loading) < 0)
		return false;
	(void)snprintf(ret, S3_PROXY_URL_SIZE, "%s", settings.proxy.url);
	return s3_proxy_check(ret, nullptr) == 0;
}

const char *s3_environment_endpoint(const struct s3_options *options, struct s3_url *room)
{
	const char *ignored = s3_variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");

	if (login_of(options)) {
		s3_login_environment_endpoint(login_of(options), options, room->text);
		return given(room->text);
	}
	if (ignored && strcasecmp(ignored, "true") == 0)
		return nullptr;
	return first_of(s3_variable("AWS_ENDPOINT_URL_S3"), s3_variable("AWS_ENDPOINT_URL"),
			nullptr, nullptr);
}

void s3_resolve(const struct s3_options *options, s3_resolved_fn *found, void *arg)
{
	CLEANUP(s3_settings_done) struct s3_settings settings = {.bucket = "any"};
	struct loading loading = {.options = options, .settings = &settings};
	const struct s3_endpoint *server = &settings.endpoint;
	char url[S3_STS_URL_SIZE];
	const struct s3_login *login = login_of(options);

	found(arg, "profile", login ? "none" : profile_name(options));
	found(arg, "proxy_bypass",
	      first_of(s3_variable("no_proxy"), s3_variable("NO_PROXY"), "none", nullptr));
	if (take_identity(&loading) < 0 || take_region(&loading) < 0 ||
	    take_endpoint(&loading) < 0 || take_sts(&loading) < 0 || take_proxies(&loading) < 0 ||
	    take_ca_bundle(&loading) < 0)
		return;
	found(arg, "region", settings.region);
	found(arg, "proxy", *settings.proxy.url ? settings.proxy.url : "none");
	found(arg, "ca_bundle", *settings.ca_bundle ? settings.ca_bundle : "system");
	(void)snprintf(url, sizeof(url), "%s://%s", server->tls ? "https" : "http", server->host);
	if (login)
		found(arg, "endpoint",
		      first_of(options->endpoint, loading.profile.endpoint, login->name, nullptr));
	else
		found(arg, "endpoint", server->aws ? "AWS" : url);
	s3_endpoint_sts_url(&settings.chain.sts, url);
	found(arg, "sts_endpoint", settings.chain.role_count > 0 ? url : "none");
}

struct s3_lifetime s3_resolve_lifetime(const struct s3_options *options)
{
	CLEANUP(s3_settings_done) struct s3_settings settings = {};
	struct loading loading = {.options = options, .settings = &settings};

	return take_identity(&loading) < 0 ? (struct s3_lifetime){} : settings.chain.lifetime;
}

static int load(struct loading *loading)
{
	int r = take_place(loading);
	if (r == 0)
		r = take_encryption(loading);
	if (r == 0)
		r = take_storage_class(loading);
	if (r == 0)
		r = take_identity(loading);
	if (r == 0)
		r = take_region(loading);
	if (r == 0)
		r = take_endpoint(loading);
	if (r == 0)
		r = take_sts(loading);
	if (r == 0)
		r = take_proxies(loading);
	return r < 0 ? r : take_ca_bundle(loading);
}

int s3_settings_load(const struct s3_options *options, struct reterr *err, struct s3_settings *ret)
{
	struct s3_settings settings = {};
	struct loading loading = {.options = options, .settings = &settings, .err = err};
	int r = load(&loading);
	if (r < 0) {
		s3_settings_done(&settings);
		return r;
	}
	*ret = settings;
	return 0;
}

void s3_settings_done(struct s3_settings *settings)
{
	s3_credentials_unref(settings->chain.keys);
	settings->chain.keys = nullptr;
}
