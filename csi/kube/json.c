/* Accessors for yajl's trees. */
#include "csi/kube/json.h"

#include <errno.h>
#include <string.h>

int json_parse(struct buf *text, yajl_val *ret)
{
	const int r = buf_append(text, "", 1);
	if (r < 0)
		return r;
	yajl_val top = yajl_tree_parse((const char *)text->data, NULL, 0);
	if (!YAJL_IS_OBJECT(top)) {
		yajl_tree_free(top);
		return -EBADMSG;
	}
	*ret = top;
	return 0;
}

void json_free(yajl_val *value)
{
	yajl_tree_free(*value);
	*value = NULL;
}

yajl_val json_get(yajl_val object, const char *name)
{
	const char *path[] = {name, NULL};

	return object ? yajl_tree_get(object, path, yajl_t_any) : NULL;
}

const char *json_get_text(yajl_val object, const char *name)
{
	yajl_val value = json_get(object, name);

	return YAJL_IS_STRING(value) ? value->u.string : "";
}

bool json_has_text(yajl_val object, const char *name, const char *text)
{
	return strcmp(json_get_text(object, name), text) == 0;
}

yajl_val json_at(yajl_val array, size_t index)
{
	return YAJL_IS_ARRAY(array) && index < array->u.array.len ? array->u.array.values[index]
								  : NULL;
}
