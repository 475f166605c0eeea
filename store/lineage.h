/* The lineage of the state that a store has now. */
#ifndef PROTOFS_STORE_LINEAGE_H
#define PROTOFS_STORE_LINEAGE_H

#include "base/model/lineage.h"

struct engine;

/* Adds the store at PATH, which ENGINE has open, and its cluster to the writers in its file. */
[[nodiscard]] int store_lineage(const char *path, struct engine *engine, struct lineage *ret,
				struct reterr *err);
/* The same without an engine. */
[[nodiscard]] int store_lineage_of(const char *path, const struct uuid *store, bool is_clone,
				   struct lineage *ret, struct reterr *err);

#endif
