#include "codec/root_parse.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <yajl/yajl_tree.h>

#include "base/digits.h"
#include "base/hex.h"
#include "base/utf8.h"
#include "codec/text.h"
#include "engine/engine.h"

static const char *string_of(yajl_val tree, const char *name)
{
	const char *path[] = {name, NULL};
	return YAJL_GET_STRING(yajl_tree_get(tree, path, yajl_t_string));
}

static yajl_val list_of(yajl_val tree)
{
	const char *path[] = {"segments", NULL};
	return yajl_tree_get(tree, path, yajl_t_array);
}

/* Whole numbers from 0 on, as they were written: a double would lose digits. */
static int number_of(yajl_val tree, const char *name, uint64_t *ret)
{
	const char *path[] = {name, NULL};
	yajl_val value = yajl_tree_get(tree, path, yajl_t_number);
	return value ? digits_parse(YAJL_GET_NUMBER(value), ret) : -ENOENT;
}

static int fill(yajl_val tree, struct engine_root *root)
{
	uint64_t node = 0;
	const char *uuid = string_of(tree, "transaction_id");

	if (!uuid && list_of(tree))
		return -ENOENT;
	if (!uuid || uuid_parse_typed(uuid, &root->pointer.segment) < 0 ||
	    number_of(tree, "offset", &root->pointer.offset) < 0)
		return -EINVAL;
	if (number_of(tree, "seq", &root->seq) == -EINVAL)
		return -EINVAL;
	if (number_of(tree, "node", &node) == -EINVAL || node > UINT32_MAX)
		return -EINVAL;
	root->node = (uint32_t)node;
	const char *time = string_of(tree, "time");
	if (time)
		return text_parse_time(time, &root->time_ns);
	return number_of(tree, "time", &root->time_ns) == -EINVAL ? -EINVAL : 0;
}

/* A tree is freed by recursion: a long list is welcome, a deep one would end us. */
static bool may_be_deep(struct slice text)
{
	size_t opened = 0;
	for (size_t i = 0; i < text.size; i++)
		opened += text.data[i] == '[' || text.data[i] == '{';
	return opened > ROOT_PARSE_SIZE_MAX;
}

/* NULL it is no JSON, or there is no memory. */
static yajl_val tree_of(struct slice text)
{
	char why[128];

	utf8_skip_mark(&text);
	if (text.size == 0 || memchr(text.data, '\0', text.size) || may_be_deep(text))
		return NULL;
	char *copy = strndup((const char *)text.data, text.size);
	yajl_val tree = copy ? yajl_tree_parse(copy, why, sizeof(why)) : NULL;
	free(copy);
	return tree;
}

int root_parse(struct slice text, struct engine_root *ret)
{
	struct engine_root root;

	yajl_val tree = tree_of(text);
	if (!tree)
		return -EINVAL;
	memset(&root, 0, sizeof(root));
	int r = fill(tree, &root);
	yajl_tree_free(tree);
	if (r == 0)
		*ret = root;
	return r;
}

int root_parse_payload(struct slice text, struct engine_root *root)
{
	yajl_val tree = tree_of(text);
	const char *hex = tree ? string_of(tree, "payload") : NULL;
	int r = hex ? hex_parse(hex, strlen(hex), root->payload, sizeof(root->payload)) : -ENOENT;
	if (r == 0)
		root->payload_size = (uint32_t)(strlen(hex) / 2);
	yajl_tree_free(tree);
	return r;
}

int root_parse_segments(struct slice text, struct buf *ret)
{
	yajl_val tree = tree_of(text);
	yajl_val list = tree ? list_of(tree) : NULL;
	int r = !tree ? -EINVAL : list ? 0 : -ENOENT;

	for (size_t i = 0; r == 0 && i < YAJL_GET_ARRAY(list)->len; i++) {
		const char *name = YAJL_GET_STRING(YAJL_GET_ARRAY(list)->values[i]);
		struct uuid uuid;
		r = name && uuid_parse_typed(name, &uuid) == 0
			    ? buf_append(ret, &uuid, sizeof(uuid))
			    : -EINVAL;
	}
	yajl_tree_free(tree);
	return r;
}
