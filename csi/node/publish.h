/* Claims a volume, and mounts it for a pod. */
#ifndef PROTOFS_CSI_NODE_PUBLISH_H
#define PROTOFS_CSI_NODE_PUBLISH_H

#include "csi/node/attachment.h"
#include "csi/node/order.h"

/* Needs the volume's lock. Goes on if CALL is cancelled. Errors: grpc_fail(). */
[[nodiscard]] int publish_run(struct attachment *a, struct grpc_call *call, const char *url,
			      const struct order *order);

#endif
