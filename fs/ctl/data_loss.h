/* .ctl/allow-data-loss: decisions that a mount leaves to its operator, because they can lose data. */
#ifndef PROTOFS_FS_CTL_DATA_LOSS_H
#define PROTOFS_FS_CTL_DATA_LOSS_H

#include "fs/core/view.h"

/* Appends a line for each kind of pending decision: what to write, a colon, and the consequence. */
MUST_CHECK int data_loss_list(struct fs_request *request, struct buf *out);
/* Takes the decision that TEXT names: "space", "cloud", or the UUID of a segment in wal/in/. */
MUST_CHECK int data_loss_allow(struct fs_request *request, const char *text);

#endif
