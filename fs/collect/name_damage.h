/* Adds records to the reports of tree/owners.h, since the tree does not know what a name links to. */
#ifndef PROTOFS_FS_COLLECT_NAME_DAMAGE_H
#define PROTOFS_FS_COLLECT_NAME_DAMAGE_H

#include "engine/engine.h"
#include "tree/owners.h"

/*
 * As tree_owners(), followed by 'atoms/in/NAME' for each stored name whose atom has bytes in RANGES.
 * FN may use only the text of an owner.
 */
[[nodiscard]] int name_damage_owners(struct engine *e, struct tree *tree,
				     const struct segment_ranges *ranges, tree_owner_fn *fn,
				     void *arg);

/* The text of .ctl/lost: tree_damage_list(), followed by the corrupt and the lost records. */
[[nodiscard]] int name_damage_list(struct engine *e, struct tree *tree, struct buf *ret);

#endif
