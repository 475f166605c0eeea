/* Finds a proxy in the options or the environment, and keeps its login apart from its URL. */
#include "cloud/s3/proxy.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cloud/s3/profiles.h"

/* The length of "SCHEME://" at the start of URL, or 0. */
static size_t scheme_length(const char *url)
{
	const size_t length = strcspn(url, ":/@");
	return strncmp(url + length, "://", 3) == 0 ? length + 3 : 0;
}

/* Splits [SCHEME://][LOGIN@]HOST[:PORT][/]. A password may contain any of those separators. */
static int split(const char *text, struct reterr *err, struct http_proxy *ret)
{
	const int scheme = (int)scheme_length(text);
	const char *login = text + scheme, *at = strrchr(login, '@'), *host = at ? at + 1 : login;
	int length = (int)strlen(host);

	while (length > 0 && host[length - 1] == '/')
		length--;
	if (snprintf(ret->url, sizeof(ret->url), "%.*s%s%.*s", scheme, text,
		     scheme ? "" : "http://", length, host) >= (int)sizeof(ret->url) ||
	    snprintf(ret->login, sizeof(ret->login), "%.*s", at ? (int)(at - login) : 0, login) >=
		    (int)sizeof(ret->login))
		return reterr_set(err, -EINVAL, "the proxy's URL is too long");
	return 0;
}

int s3_proxy_check(const char *url, struct reterr *err)
{
	static const char *const schemes[] = {"http://", "https://", "socks5://", "socks5h://"};
	struct http_proxy proxy = {};
	struct s3_endpoint server;
	char as_https[sizeof("https://") + sizeof(proxy.url)];

	if (strchr(url, '@'))
		return reterr_set(err, -EINVAL,
				  "proxy must not contain a password: " HTTP_PROXY_LOGIN_ADVICE);
	int r = split(url, err, &proxy);
	if (r < 0)
		return r;
	/* The host and port follow the rules of an endpoint. */
	(void)snprintf(as_https, sizeof(as_https), "https://%s",
		       proxy.url + scheme_length(proxy.url));
	r = s3_endpoint_parse(as_https, "", false, false, nullptr, &server);
	if (r == -ENOMEM)
		return reterr_set(err, r, "out of memory");
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(schemes); i++)
		if (strncasecmp(proxy.url, schemes[i], strlen(schemes[i])) == 0)
			return 0;
	return reterr_set(
		err, -EINVAL,
		"proxy takes http://HOST:PORT, or the same with https, socks5 or socks5h");
}

/* As in curl, HTTP_PROXY is ignored: a web server sets it from a request's header. */
static const char *proxy_variable(bool tls)
{
	static const char *const for_https[] = {"https_proxy", "HTTPS_PROXY", "all_proxy",
						"ALL_PROXY", nullptr};
	static const char *const for_http[] = {"http_proxy", "all_proxy", "ALL_PROXY", nullptr};
	const char *value = nullptr;

	for (const char *const *name = tls ? for_https : for_http; !value && *name; name++)
		value = s3_variable(*name);
	return value;
}

/* Replaces the environment's PROXY by URL. Its login must not reach another proxy. */
static int override(struct http_proxy *proxy, const char *url, struct reterr *err)
{
	struct http_proxy given = {};

	int r = s3_proxy_check(url, err);
	if (r == 0)
		r = split(url, err, &given);
	if (r == 0 && strcasecmp(given.url, proxy->url) != 0)
		*proxy = given;
	return r;
}

int s3_proxy_choose(const struct s3_options *options, const struct s3_endpoint *server,
		    const char *login, struct reterr *err, struct http_proxy *ret)
{
	const char *variable = proxy_variable(server->tls);

	*ret = (struct http_proxy){};
	if (server->loopback)
		return 0;
	int r = variable ? split(variable, err, ret) : 0;
	if (r == 0 && options->proxy)
		r = override(ret, options->proxy, err);
	if (r == 0 && !ret->login[0])
		r = s3_copy_setting(err, ret->login, sizeof(ret->login), login, "proxy_login");
	if (r == 0 && options->proxy_bypass)
		r = s3_copy_setting(err, ret->bypass, sizeof(ret->bypass), options->proxy_bypass,
				    "proxy_bypass");
	/* Only commas separate hosts in newer versions of libcurl, but -o cannot pass them. */
	for (char *space = ret->bypass; (space = strchr(space, ' '));)
		*space = ',';
	return r;
}
