/* The per-format renderers behind render_atom(). */
#ifndef PROTOFS_CODEC_RENDER_IMPL_H
#define PROTOFS_CODEC_RENDER_IMPL_H

#include "base/reterr.h"
#include "base/slice.h"
#include "base/text/json_writer.h"

/* As render_atom; the writer's own errors come back without a text. */
[[nodiscard]] int render_json(struct slice payload, struct json_writer *w, struct reterr *err);
[[nodiscard]] int render_msgpack(struct slice payload, struct json_writer *w, struct reterr *err);

/* Copies the JSON TEXT to RET with digits in place of each non-finite number. Without one, RET stays empty. */
[[nodiscard]] int render_mask_non_finite(struct slice text, struct buf *ret);
/* Whether TEXT contains NaN or Infinity, be it within a string. */
bool render_may_be_non_finite(struct slice text);

#endif
