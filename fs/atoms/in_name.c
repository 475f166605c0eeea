/* What a name in atoms/in implies: the format of its atom, and when and where it becomes a link. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/compare.h"
#include "base/hash.h"
#include "codec/format_check.h"
#include "codec/render.h"
#include "fs/atoms/in.h"
#include "fs/atoms/in_internal.h"

uint64_t in_name_hash(const char *name)
{
	return hash64_of(name, strlen(name));
}

bool in_name_is_temporary(const char *name, char ret[static STAGING_NAME_SIZE])
{
	constexpr int SUFFIX = 7; /* a dot and six characters */
	const char *leaf = name_key_leaf(name);
	const size_t length = strlen(leaf);

	(void)snprintf(ret, STAGING_NAME_SIZE, "%s", name);
	if (leaf[0] != '.' || length < 2 + SUFFIX || leaf[length - SUFFIX] != '.')
		return false;
	for (size_t i = length - SUFFIX + 1; i < length; i++) {
		if (!isalnum((unsigned char)leaf[i]))
			return false;
	}
	(void)snprintf(ret, STAGING_NAME_SIZE, "%.*s%.*s", (int)(leaf - name), name,
		       (int)(length - SUFFIX - 1), leaf + 1);
	return true;
}

uint8_t in_name_format(const char *name)
{
	char final[STAGING_NAME_SIZE];

	(void)in_name_is_temporary(name, final);
	if (text_ends_with_nocase(final, ".json"))
		return ENGINE_FORMAT_JSON;
	return text_ends_with_nocase(final, ".msgpack") ? ENGINE_FORMAT_MSGPACK : ENGINE_FORMAT_RAW;
}

const char *in_name_path(const struct fs *fs, const char *name, char ret[static NESTED_PATH_SIZE])
{
	const char *leaf = name_key_leaf(name);

	return nested_path(fs_state(fs, FS_MODULE_TREE), name_key_directory(name), leaf, ret) < 0
		       ? leaf
		       : ret;
}

int in_name_check(const struct fs *fs, const char *name, uint64_t size, engine_source_fn *read,
		  void *arg, uint8_t fallback, struct reterr *why)
{
	struct reterr cause = {};
	char final[STAGING_NAME_SIZE], path[NESTED_PATH_SIZE];

	const int r = format_check(in_name_format(name), size, read, arg, &cause);
	if (r == 0)
		return 0;
	(void)in_name_is_temporary(name, final);
	return reterr_set(why, r, ".protofs/atoms/in/%s is a %s atom: %s",
			  in_name_path(fs, final, path), render_format_name(fallback),
			  cause.text[0] ? cause.text : strerror(-r));
}

/* No key in a directory begins like a transient name. */
bool in_name_is_durable(const char *name)
{
	return strncmp(name, ATOMS_IN_TRANSIENT, strlen(ATOMS_IN_TRANSIENT)) != 0;
}
