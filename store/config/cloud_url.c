/* Parses, normalizes and prints cloud URLs. */
#include "store/config/cloud_url.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/compare.h"
#include "base/hex.h"
#include "base/model/backend.h"
#include "process/log.h"

static bool begins(const char *text, const char *with)
{
	return strncasecmp(text, with, strlen(with)) == 0;
}

bool cloud_url_has_password(const char *url)
{
	const char *authority = strstr(url, "://");
	const char *at = authority ? strchr(authority, '@') : nullptr;
	const char *path = authority ? strchr(authority + 3, '/') : nullptr;
	const bool has_sas = authority && !backend_is_directory(url) &&
			     strstr(strchrnul(url, '?'), "sig=");
	return has_sas || (at && (!path || at < path));
}

static size_t length_without_slash(const char *url)
{
	size_t length = strlen(url);
	return length > 0 && url[length - 1] == '/' ? length - 1 : length;
}

bool cloud_url_same_endpoint(const char *a, const char *b)
{
	size_t length = length_without_slash(a);
	return length == length_without_slash(b) && strncasecmp(a, b, length) == 0;
}

/* %20 and the like; %00 would end the text. */
static bool is_escape(const char *at)
{
	return at[0] == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2]) &&
	       strncmp(at, "%00", 3) != 0;
}

void cloud_url_warn_of_escapes(const char *url)
{
	const char *at = url;

	while (*at && !is_escape(at))
		at++;
	if (*at && backend_uses_network(url))
		log_warning("option cloud: a bucket takes the '%.3s' in '%s' literally", at, url);
}

static void decode(char *path)
{
	char *to = path;

	for (const char *at = path; *at; at++) {
		bool escape = is_escape(at);
		*to++ = escape ? (char)(hex_digit_any(at[1]) * 16 + hex_digit_any(at[2])) : *at;
		at += escape ? 2 : 0;
	}
	*to = '\0';
}

/* Collapses repeated slashes, and drops a trailing one. */
static void tidy_slashes(char *path)
{
	char *to = path;

	for (const char *at = path; *at; at++)
		if (*at != '/' || (at[1] && at[1] != '/'))
			*to++ = *at;
	if (to == path)
		*to++ = '/';
	*to = '\0';
}

/* The directory in what follows "file:", which is PATH or //[localhost]PATH. */
static const char *path_of(const char *rest)
{
	static const char localhost[] = "localhost/";

	if (strncmp(rest, "//", 2) == 0)
		rest += begins(rest + 2, localhost) ? 2 + strlen(localhost) - 1 : 2;
	return *rest == '/' ? rest : nullptr;
}

static int read_directory(const char *typed, const char *prefix, char **ret, struct reterr *err)
{
	const char *path = path_of(strchr(typed, ':') + 1);

	if (!path)
		return reterr_set(
			err, -EINVAL,
			"option cloud: the directory must be absolute, as in file:///DIR, not '%s'",
			typed);
	char *plain = strdup(path);
	if (!plain)
		return reterr_set(err, -ENOMEM, "out of memory");
	/* Earlier releases did not decode escapes, so an existing directory keeps its name. */
	if (access(plain, F_OK) < 0)
		decode(plain);
	tidy_slashes(plain);
	int n = asprintf(ret, "%s%s", prefix, plain);
	free(plain);
	return n < 0 ? reterr_set(err, -ENOMEM, "out of memory") : 0;
}

static int read_bucket(const char *typed, const char *prefix, char **ret, struct reterr *err)
{
	int n = asprintf(ret, "%s%s", prefix, typed + strlen(prefix));
	if (n < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	while ((size_t)n > strlen(prefix) && (*ret)[n - 1] == '/')
		(*ret)[--n] = '\0';
	return 0;
}

int cloud_url_read(const char *typed, char **ret, struct reterr *err)
{
	const struct backend *backend = backend_of_url(typed);

	if (backend && backend->opener == BACKEND_DIRECTORY)
		return read_directory(typed, backend->prefix, ret, err);
	if (backend && backend->opener != BACKEND_MEMORY)
		return read_bucket(typed, backend->prefix, ret, err);
	if (!backend || strcmp(typed, backend->prefix) != 0)
		return reterr_set(err, -EINVAL,
				  "option cloud: expected " BUCKET_URL_FORMS
				  ", file:///DIR or mem:, not '%s'",
				  typed);
	*ret = strdup(typed);
	return *ret ? 0 : reterr_set(err, -ENOMEM, "out of memory");
}

int cloud_url_print(const char *url, struct buf *out)
{
	bool is_file = backend_is_directory(url);
	int r = 0;

	for (; r == 0 && *url; url++)
		r = is_file && is_escape(url) ? buf_append_text(out, "%25")
					      : buf_append(out, url, 1);
	return r;
}
