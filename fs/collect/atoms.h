/* Garbage collection of atoms: the marking and removal phases of collect_run(). */
#ifndef PROTOFS_FS_COLLECT_ATOMS_H
#define PROTOFS_FS_COLLECT_ATOMS_H

#include "fs/collect/collect.h"

[[nodiscard]] int collect_atoms(struct collection *run, struct reterr *err);

/*
 * Calls REMOVAL for SEGMENT and returns its result, unless a name reaches it: then returns 1. Ignores
 * the roots and RUN's options. Fails as collect_run().
 */
[[nodiscard]] int collect_unless_named(struct collection *run, struct engine_segment *segment,
				       int (*removal)(struct engine *e,
						      struct engine_segment *segment),
				       struct reterr *err);

#endif
