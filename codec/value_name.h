/*
 * Keys of atoms as names of files: atoms/<uuid>/<offset>.d/ has one for each.
 *
 * A key is its own name, but for what a name cannot have or would hide: '/', '%', NUL and the dots at
 * its beginning become '%' and two hex digits, and the empty key is "%". A name longer than 255 bytes
 * is cut, and ends in '%' and the key's XXH3-64 as 16 hex digits. So different keys have different names.
 */
#ifndef PROTOFS_CODEC_VALUE_NAME_H
#define PROTOFS_CODEC_VALUE_NAME_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/slice.h"

enum { VALUE_NAME_MAX = 255 };

/* Appends KEY's name and a NUL to OUT. -ENOMEM, -EFBIG as buf_append; OUT is then useless. */
MUST_CHECK int value_name(struct slice key, struct buf *out);

#endif
