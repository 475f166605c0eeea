/* Looks after a volume between calls. Each volume has its own thread, so none delays another. */
#ifndef PROTOFS_CSI_NODE_WATCH_H
#define PROTOFS_CSI_NODE_WATCH_H

#include "csi/node/attachment.h"

/* attachment_close() ends it. */
MUST_CHECK int watch_start(struct attachment *a, struct reterr *err);

#endif
