/* What a damaged tree has lost, and how it goes on. For fsck, restore and clone. */
#ifndef PROTOFS_TREE_LOSS_H
#define PROTOFS_TREE_LOSS_H

#include "base/segment_ranges.h"
#include "tree/tree.h"

/*
 * For a tree that was opened with assume_data: adds to RET what the log headers, the runs and the
 * readable log reference beyond the ends of segments, or in absent ones. That includes the data of
 * a torn tail, which was never durable: extend only segments that are known to be damaged.
 * -EREMOTE: the log is in an unreachable bucket.
 */
MUST_CHECK int tree_missing(struct tree *tree, struct segment_ranges *ret);

#endif
