/* The format number of an open store (base/model/format.h). */
#ifndef PROTOFS_ENGINE_FORMAT_H
#define PROTOFS_ENGINE_FORMAT_H

#include "base/model/format.h"
#include "engine/engine.h"

uint32_t engine_format_number(struct engine *e);
/* Whether the open has found the store writable, if only for replicated data. */
bool engine_may_upgrade(const struct engine *e);
/* Raises the number to FORMAT_CURRENT, durably. Works on a full disk. */
[[nodiscard]] int engine_raise_format(struct engine *e, struct reterr *err);

#endif
