/* Decodes a string of JSON text exactly. yajl turns unpaired surrogates into other characters. */
#ifndef PROTOFS_CODEC_JSON_STRING_H
#define PROTOFS_CODEC_JSON_STRING_H

#include <yajl/yajl_parse.h>

#include "base/buf.h"

/*
 * For the callbacks of strings and keys, while YAJL parses TEXT in one piece: replaces the contents of
 * OUT by that string. An unpaired surrogate takes three bytes, as in WTF-8. Fails as buf_append().
 */
[[nodiscard]] int json_string_decode(yajl_handle yajl, struct slice text, struct buf *out);
/* The same for the text between the quotes of a string that yajl has accepted. */
[[nodiscard]] int json_string_unescape(struct slice string, struct buf *out);

#endif
