/* The section of a status report on undo snapshots: whether deletions are saved, and what a lack of space has cost. */
#ifndef PROTOFS_STATUS_UNDO_H
#define PROTOFS_STATUS_UNDO_H

#include "tree/snapshot/undo.h"

struct json_writer;

/* Appends nothing while all is well. */
[[nodiscard]] int undo_as_text(const struct tree_undo_status *status, struct buf *out);
/* Writes members of the open map. */
void undo_as_json(const struct tree_undo_status *status, struct json_writer *w);
[[nodiscard]] int undo_as_metrics(const struct tree_undo_status *status, struct buf *out);

#endif
