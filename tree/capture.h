/*
 * A capture is a read-only tree that keeps showing one state of another, like an iterator of
 * LevelDB: it references the memtables and runs of that moment, and pins their segments. Unlike a
 * snapshot it writes nothing, so followers and read-only mounts can take one too.
 */
#ifndef PROTOFS_TREE_CAPTURE_H
#define PROTOFS_TREE_CAPTURE_H

#include "tree/tree.h"

/*
 * Captures the logged state of TREE, without dirty pages. Close RET before TREE. If the engine breaks
 * the pin to free a full disk, reads may fail with -EIO.
 */
[[nodiscard]] int tree_capture(struct tree *tree, struct tree **ret);
/* The share of CAPTURE in the memory that only captures still use. */
size_t tree_capture_size(const struct tree *capture);

#endif
