/*
 * Reads a root back from JSON: what roots/<seq> of a mount holds (codec/root_text.h writes it), or
 * ProtoDB's space_root.
 */
#ifndef PROTOFS_CODEC_ROOT_PARSE_H
#define PROTOFS_CODEC_ROOT_PARSE_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/slice.h"

struct engine_root;

enum { ROOT_PARSE_SIZE_MAX = 16 << 10 };

/*
 * Takes transaction_id (the segment's UUID), offset and, where they are there, seq, time and node;
 * other members mean nothing. The payload stays empty. -EINVAL it is no such JSON; -ENOENT it is what
 * a backup of a store without a root has instead.
 */
MUST_CHECK int root_parse(struct slice text, struct engine_root *ret);

/*
 * Fills ROOT's payload from the member "payload", in hex, which the root of a backup has. -ENOENT it
 * has none, -EINVAL it is no hex or too long.
 */
MUST_CHECK int root_parse_payload(struct slice text, struct engine_root *root);

/*
 * Appends to RET a struct uuid for each in the member "segments", which the root of a backup has.
 * -ENOENT it has none, -EINVAL it is no JSON, or no such list.
 */
MUST_CHECK int root_parse_segments(struct slice text, struct buf *ret);

#endif
