/* Parses the JSON in which programs and metadata endpoints return credentials. It is untrusted. */
#include <errno.h>
#include <string.h>
#include <time.h>

#include <yajl/yajl_parse.h>

#include "cloud/s3/providers/provider.h"

/* Takes COUNT digits from MIN to MAX and then, unless AFTER is empty, one of its characters. */
static bool take_number(const char **text, unsigned count, int min, int max, const char *after,
			int *ret)
{
	*ret = 0;
	for (; count > 0; count--, ++*text) {
		if (**text < '0' || **text > '9')
			return false;
		*ret = 10 * *ret + (**text - '0');
	}
	if (after[0] && (!**text || !strchr(after, *(*text)++)))
		return false;
	return *ret >= min && *ret <= max;
}

static bool take_zone(const char *text, int *ret_s)
{
	int hours = 0, minutes = 0;
	*ret_s = 0;
	if (!text[0] || strcmp(text, "Z") == 0 || strcmp(text, "z") == 0 ||
	    strcmp(text, "UTC") == 0)
		return true;
	const char sign = *text++;
	if ((sign != '+' && sign != '-') || !take_number(&text, 2, 0, 23, "", &hours))
		return false;
	text += *text == ':';
	if (!take_number(&text, 2, 0, 59, "", &minutes) || *text)
		return false;
	*ret_s = (sign == '+' ? 60 : -60) * (60 * hours + minutes);
	return true;
}

int s3_time_parse(const char *text, uint64_t *ret_s)
{
	struct tm tm = {0};
	int zone_s = 0;
	if (!take_number(&text, 4, 1970, 9999, "-", &tm.tm_year) ||
	    !take_number(&text, 2, 1, 12, "-", &tm.tm_mon) ||
	    !take_number(&text, 2, 1, 31, "Tt ", &tm.tm_mday) ||
	    !take_number(&text, 2, 0, 23, ":", &tm.tm_hour) ||
	    !take_number(&text, 2, 0, 59, ":", &tm.tm_min) ||
	    !take_number(&text, 2, 0, 60, "", &tm.tm_sec))
		return -EBADMSG;
	if (*text == '.')
		text += 1 + strspn(text + 1, "0123456789");
	tm.tm_year -= 1900;
	tm.tm_mon--;
	if (!take_zone(text, &zone_s))
		return -EBADMSG;
	const int64_t time_s = (int64_t)timegm(&tm) - zone_s;
	if (time_s <= 0)
		return -EBADMSG;
	*ret_s = (uint64_t)time_s;
	return 0;
}

bool s3_credentials_usable(const struct s3_credentials *credentials)
{
	return credentials->key_id[0] && credentials->secret[0] &&
	       s3_is_printable(credentials->key_id) && s3_is_printable(credentials->token);
}

struct document {
	struct s3_credentials *credentials;
	char version[8], expiration[64];
	unsigned depth;
	char *to; /* where the next value belongs; NULL: it is of no interest */
	size_t size;
};

static int on_key(void *arg, const unsigned char *name, size_t size)
{
	struct document *document = arg;
	struct s3_credentials *credentials = document->credentials;
	const struct {
		const char *name;
		char *to;
		size_t size;
	} members[] = {
		{"AccessKeyId", credentials->key_id, sizeof(credentials->key_id)},
		{"SecretAccessKey", credentials->secret, sizeof(credentials->secret)},
		{"SessionToken", credentials->token, sizeof(credentials->token)},
		{"Token", credentials->token, sizeof(credentials->token)},
		{"Expiration", document->expiration, sizeof(document->expiration)},
		{"Version", document->version, sizeof(document->version)},
	};
	document->to = NULL;
	for (size_t i = 0; i < ARRAY_SIZE(members) && document->depth == 1; i++) {
		if (slice_is_text((struct slice){.data = name, .size = size}, members[i].name)) {
			document->to = members[i].to;
			document->size = members[i].size;
		}
	}
	return 1;
}

static int on_string(void *arg, const unsigned char *text, size_t size)
{
	struct document *document = arg;
	if (!document->to)
		return 1;
	if (size >= document->size || memchr(text, '\0', size))
		return 0;
	memcpy(document->to, text, size);
	document->to[size] = '\0';
	return 1;
}

static int on_number(void *arg, const char *text, size_t size)
{
	return on_string(arg, (const unsigned char *)text, size);
}

static int on_open(void *arg)
{
	struct document *document = arg;
	document->depth++;
	return document->to == NULL;
}

static int on_close(void *arg)
{
	struct document *document = arg;
	document->depth--;
	return 1;
}

/* Returns what is wrong with a well-formed document, or NULL. */
static const char *check(const struct document *document, bool versioned)
{
	if (versioned && strcmp(document->version, "1") != 0)
		return "lacks \"Version\": 1";
	if (!s3_credentials_usable(document->credentials))
		return "has no usable AccessKeyId, SecretAccessKey or token";
	if (document->expiration[0] &&
	    s3_time_parse(document->expiration, &document->credentials->expires_s) < 0)
		return "has an Expiration that is not an RFC 3339 time";
	return NULL;
}

int s3_document_parse(struct slice text, bool versioned, struct s3_credentials *ret,
		      const char **ret_why)
{
	static const yajl_callbacks callbacks = {
		.yajl_number = on_number,
		.yajl_string = on_string,
		.yajl_start_map = on_open,
		.yajl_map_key = on_key,
		.yajl_end_map = on_close,
		.yajl_start_array = on_open,
		.yajl_end_array = on_close,
	};
	struct document document = {.credentials = ret};
	yajl_handle parser = yajl_alloc(&callbacks, NULL, &document);
	*ret_why = "does not fit into memory";
	if (!parser)
		return -ENOMEM;
	const bool parsed = text.size > 0 &&
			    yajl_parse(parser, text.data, text.size) == yajl_status_ok &&
			    yajl_complete_parse(parser) == yajl_status_ok;
	yajl_free(parser);
	*ret_why = parsed ? check(&document, versioned) : "is not JSON, or has an overlong value";
	return *ret_why ? -EBADMSG : 0;
}
