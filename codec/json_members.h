/* Finds the text of members in a JSON object, without converting their values. */
#ifndef PROTOFS_CODEC_JSON_MEMBERS_H
#define PROTOFS_CODEC_JSON_MEMBERS_H

#include "base/slice.h"

/*
 * Sets each of RET to the value of the member of TEXT that has the corresponding name. Its data is nullptr
 * if there is none. Parsing ends once all COUNT are found. -EBADMSG; -ENOMEM.
 */
[[nodiscard]] int json_members_find(struct slice text, const struct slice *names, size_t count,
				    struct slice *ret);

#endif
