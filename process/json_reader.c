/* Accessors for yajl's trees. */
#include "process/json_reader.h"

#include <errno.h>
#include <string.h>

int json_parse(struct buf *text, yajl_val *ret)
{
	const int r = buf_append(text, "", 1);
	if (r < 0)
		return r;
	yajl_val top = yajl_tree_parse((const char *)text->data, nullptr, 0);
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
	*value = nullptr;
}

yajl_val json_get(yajl_val object, const char *name)
{
	const char *path[] = {name, nullptr};

	return object ? yajl_tree_get(object, path, yajl_t_any) : nullptr;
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

uint64_t json_get_uint(yajl_val object, const char *name)
{
	yajl_val value = json_get(object, name);

	return YAJL_IS_INTEGER(value) && value->u.number.i > 0 ? (uint64_t)value->u.number.i : 0;
}

bool json_is_true(yajl_val object, const char *name)
{
	yajl_val value = json_get(object, name);

	return YAJL_IS_TRUE(value);
}

yajl_val json_at(yajl_val array, size_t index)
{
	return YAJL_IS_ARRAY(array) && index < array->u.array.len ? array->u.array.values[index]
								  : nullptr;
}

/* The writer's limit on the depth bounds the recursion. */
void json_copy(struct json_writer *w, yajl_val value)
{
	if (YAJL_IS_OBJECT(value)) {
		json_open(w, JSON_MAP);
		for (size_t i = 0; !w->error && i < value->u.object.len; i++) {
			json_key(w, value->u.object.keys[i]);
			json_copy(w, value->u.object.values[i]);
		}
		json_close(w, JSON_MAP);
	} else if (YAJL_IS_ARRAY(value)) {
		json_open(w, JSON_ARRAY);
		for (size_t i = 0; !w->error && i < value->u.array.len; i++)
			json_copy(w, value->u.array.values[i]);
		json_close(w, JSON_ARRAY);
	} else if (YAJL_IS_STRING(value)) {
		json_string(w, slice_of_text(value->u.string), false);
	} else if (YAJL_IS_NUMBER(value)) {
		json_text(w, value->u.number.r);
	} else if (YAJL_IS_TRUE(value)) {
		json_text(w, "true");
	} else {
		json_text(w, YAJL_IS_FALSE(value) ? "false" : "null");
	}
}
