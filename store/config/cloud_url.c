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
#include "base/text/bucket_url.h"
#include "process/log.h"

static const char file_scheme[] = "file:";

static bool begins(const char *text, const char *with)
{
	return strncasecmp(text, with, strlen(with)) == 0;
}

bool cloud_url_has_password(const char *url)
{
	const char *authority = strstr(url, "://");
	const char *at = authority ? strchr(authority, '@') : NULL;
	const char *path = authority ? strchr(authority + 3, '/') : NULL;
	const bool has_sas = authority && !begins(url, file_scheme) &&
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
	if (*at && bucket_url_scheme(url))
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
	return *rest == '/' ? rest : NULL;
}

static int read_file(const char *typed, char **ret, struct reterr *err)
{
	const char *path = path_of(typed + strlen(file_scheme));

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
	int n = asprintf(ret, "file://%s", plain);
	free(plain);
	return n < 0 ? reterr_set(err, -ENOMEM, "out of memory") : 0;
}

static int read_bucket(const char *typed, const char *scheme, char **ret, struct reterr *err)
{
	int n = asprintf(ret, "%s%s", scheme, typed + strlen(scheme));
	if (n < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	while ((size_t)n > strlen(scheme) + strlen("://") && (*ret)[n - 1] == '/')
		(*ret)[--n] = '\0';
	return 0;
}

int cloud_url_read(const char *typed, char **ret, struct reterr *err)
{
	const struct bucket_scheme *scheme = bucket_url_scheme(typed);

	if (scheme)
		return read_bucket(typed, scheme->name, ret, err);
	if (begins(typed, file_scheme))
		return read_file(typed, ret, err);
	if (strcmp(typed, "mem:") != 0)
		return reterr_set(err, -EINVAL,
				  "option cloud: expected " BUCKET_URL_FORMS
				  ", file:///DIR or mem:, not '%s'",
				  typed);
	*ret = strdup(typed);
	return *ret ? 0 : reterr_set(err, -ENOMEM, "out of memory");
}

const char *cloud_url_directory(const char *url)
{
	return text_after(url, "file://");
}

int cloud_url_print(const char *url, struct buf *out)
{
	bool is_file = begins(url, file_scheme);
	int r = 0;

	for (; r == 0 && *url; url++)
		r = is_file && is_escape(url) ? buf_append_text(out, "%25")
					      : buf_append(out, url, 1);
	return r;
}
