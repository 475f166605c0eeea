/* See name_format.h. */
#include "fs/update/name_format.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/compare.h"
#include "codec/format_check.h"
#include "codec/render.h"

bool name_is_temporary(const char *name, char ret[static TREE_NAME_MAX + 1])
{
	constexpr int SUFFIX = 7; /* a dot and six characters */
	const size_t length = strlen(name);

	(void)snprintf(ret, TREE_NAME_MAX + 1, "%s", name);
	if (name[0] != '.' || length < 2 + SUFFIX || name[length - SUFFIX] != '.')
		return false;
	for (size_t i = length - SUFFIX + 1; i < length; i++) {
		if (!isalnum((unsigned char)name[i]))
			return false;
	}
	(void)snprintf(ret, TREE_NAME_MAX + 1, "%.*s", (int)(length - SUFFIX - 1), name + 1);
	return true;
}

uint8_t name_format(const char *name)
{
	char final[TREE_NAME_MAX + 1];

	(void)name_is_temporary(name, final);
	if (text_ends_with_nocase(final, ".json"))
		return ENGINE_FORMAT_JSON;
	return text_ends_with_nocase(final, ".msgpack") ? ENGINE_FORMAT_MSGPACK : ENGINE_FORMAT_RAW;
}

const char *name_path(struct tree *tree, uint64_t directory, const char *name,
		      char ret[static NESTED_PATH_SIZE])
{
	return nested_path(tree, directory, name, ret) < 0 ? name : ret;
}

int name_format_check(struct tree *tree, uint64_t directory, const char *name,
		      const struct content *content, uint8_t fallback, struct reterr *why)
{
	char final[TREE_NAME_MAX + 1], path[NESTED_PATH_SIZE];
	struct reterr cause = {};

	if (content->format == ENGINE_FORMAT_RAW)
		return 0;
	const int r =
		format_check(content->format, content->size, content->read, content->arg, &cause);
	if (r == 0)
		return 0;
	(void)name_is_temporary(name, final);
	return reterr_set(why, r, ".protofs/atoms/in/%s is a %s atom: %s",
			  name_path(tree, directory, final, path), render_format_name(fallback),
			  cause.text[0] ? cause.text : strerror(-r));
}
