/* The format features of an open store, such as that it is portable. */
#ifndef PROTOFS_ENGINE_PORTABLE_H
#define PROTOFS_ENGINE_PORTABLE_H

#include "base/model/format_feature.h"
#include "engine/engine.h"

uint64_t engine_features(struct engine *e);
bool engine_is_portable(struct engine *e);
/* Sets the bits durably, also on a follower or a clone. With the option read_only, does nothing. */
[[nodiscard]] int engine_require_features(struct engine *e, uint64_t features, struct reterr *err);

#endif
