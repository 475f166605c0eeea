/* Parses the JSON in which programs and metadata endpoints return credentials. It is untrusted. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <yajl/yajl_parse.h>

#include "cloud/s3/providers/provider.h"

bool s3_credentials_usable(const struct s3_credentials *credentials)
{
	return credentials->key_id[0] && credentials->secret[0] &&
	       s3_is_printable(credentials->key_id) && s3_is_printable(credentials->token);
}

struct document {
	const struct s3_member *members;
	size_t count;
	unsigned depth;
	char *to; /* where the next value belongs; nullptr: it is of no interest */
	size_t size;
};

static int on_key(void *arg, const unsigned char *name, size_t size)
{
	struct document *document = arg;
	const struct s3_member *members = document->members;
	document->to = nullptr;
	for (size_t i = 0; i < document->count && !document->to; i++) {
		const struct s3_member *member = &members[i];
		size_t used = 0;
		if (member->depth != document->depth ||
		    (member->name &&
		     !slice_is_text((struct slice){.data = name, .size = size}, member->name)))
			continue;
		if (!member->name) {
			used = strlen(member->to);
			used += (size_t)snprintf(member->to + used, member->size - used,
						 "\n%.*s: ", (int)size, (const char *)name);
		}
		if (used >= member->size)
			return 0;
		document->to = member->to + used;
		document->size = member->size - used;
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
	return document->to == nullptr;
}

static int on_close(void *arg)
{
	struct document *document = arg;
	document->depth--;
	document->to = nullptr;
	return 1;
}

int s3_members_parse(struct slice text, const struct s3_member *members, size_t count)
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
	struct document document = {.members = members, .count = count};
	yajl_handle parser = yajl_alloc(&callbacks, nullptr, &document);
	if (!parser)
		return -ENOMEM;
	const bool parsed = text.size > 0 &&
			    yajl_parse(parser, text.data, text.size) == yajl_status_ok &&
			    yajl_complete_parse(parser) == yajl_status_ok;
	yajl_free(parser);
	return parsed ? 0 : -EBADMSG;
}

int s3_document_parse(struct slice text, bool versioned, struct s3_credentials *ret,
		      const char **ret_why)
{
	char version[8] = "", expiration[64] = "";
	const struct s3_member members[] = {
		{"AccessKeyId", ret->key_id, sizeof(ret->key_id), 1},
		{"SecretAccessKey", ret->secret, sizeof(ret->secret), 1},
		{"SessionToken", ret->token, sizeof(ret->token), 1},
		{"Token", ret->token, sizeof(ret->token), 1},
		{"Expiration", expiration, sizeof(expiration), 1},
		{"Version", version, sizeof(version), 1},
	};

	const int r = s3_members_parse(text, members, ARRAY_SIZE(members));
	if (r < 0) {
		*ret_why = r == -ENOMEM ? "does not fit into memory"
					: "is not JSON, or has an overlong value";
		return r;
	}
	if (versioned && strcmp(version, "1") != 0)
		*ret_why = "lacks \"Version\": 1";
	else if (!s3_credentials_usable(ret))
		*ret_why = "has no usable AccessKeyId, SecretAccessKey or token";
	else if (expiration[0] && s3_time_parse(expiration, &ret->expires_s) < 0)
		*ret_why = "has an Expiration that is not an RFC 3339 time";
	else
		*ret_why = nullptr;
	return *ret_why ? -EBADMSG : 0;
}
