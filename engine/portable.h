/* The feature bit that keeps older versions, which would collect named atoms, out of a store. */
#ifndef PROTOFS_ENGINE_PORTABLE_H
#define PROTOFS_ENGINE_PORTABLE_H

#include "engine/engine.h"

bool engine_is_portable(struct engine *e);
/* Sets the bit durably, also on a follower or a clone. With the option read_only, does nothing. */
MUST_CHECK int engine_require_portable(struct engine *e, struct reterr *err);
/* Likewise for a changed layout, with which older versions would hide files. */
MUST_CHECK int engine_require_layout(struct engine *e, struct reterr *err);

#endif
