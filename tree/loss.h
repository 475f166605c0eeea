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
[[nodiscard]] int tree_missing(struct tree *tree, struct segment_ranges *ret);

/*
 * Describes what tree_accept_loss() would give up, and writes nothing. The first line has the time of
 * the last surviving change; each other line names a path. Returns 1, or 0 if the log is intact.
 * -EREMOTE as above.
 */
typedef void tree_line_fn(void *arg, const char *line);
[[nodiscard]] int tree_describe_loss(struct tree *tree, tree_line_fn *fn, void *arg);

/*
 * Rewrites the runs and log headers of which one copy is damaged, as a mount does by itself. Loses
 * nothing. Returns 1; or 0 if there are none, or if the tree needs tree_accept_loss().
 */
[[nodiscard]] int tree_rewrite_damaged(struct tree *tree);

#endif
