/* Garbage collection of atoms: the marking and removal phases of collect_run(). */
#ifndef PROTOFS_FS_COLLECT_ATOMS_H
#define PROTOFS_FS_COLLECT_ATOMS_H

#include "fs/collect/collect.h"

MUST_CHECK int collect_atoms(struct collection *run, struct reterr *err);

#endif
