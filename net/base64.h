/* Decodes base64, with the padding and without the spaces of RFC 4648. */
#ifndef PROTOFS_NET_BASE64_H
#define PROTOFS_NET_BASE64_H

#include "base/slice.h"

/* The room that decoding SIZE characters needs. It exceeds the result by the padding. */
static inline size_t base64_room(size_t size)
{
	return size / 4 * 3;
}

/* Returns the number of bytes. -EBADMSG; -EFBIG if RET has too little ROOM. */
[[nodiscard]] int base64_decode(struct slice text, uint8_t *ret, size_t room);

#endif
