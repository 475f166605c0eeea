/* Reads JSON with yajl. The accessors accept nullptr, so that they can be chained. */
#ifndef PROTOFS_PROCESS_JSON_READER_H
#define PROTOFS_PROCESS_JSON_READER_H

#include <yajl/yajl_tree.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/text/json_writer.h"

/* Appends a NUL to TEXT, and parses it. -EBADMSG: not an object. */
[[nodiscard]] int json_parse(struct buf *text, yajl_val *ret);
/* For CLEANUP. */
void json_free(yajl_val *value);

/* The member NAME, or nullptr. */
yajl_val json_get(yajl_val object, const char *name);
/* The same if it is a string, or else "". */
const char *json_get_text(yajl_val object, const char *name);
bool json_has_text(yajl_val object, const char *name, const char *text);
/* 0 unless it is a positive integer. */
uint64_t json_get_uint(yajl_val object, const char *name);
bool json_is_true(yajl_val object, const char *name);
/* nullptr past the end. */
yajl_val json_at(yajl_val array, size_t index);

void json_copy(struct json_writer *w, yajl_val value);

#endif
