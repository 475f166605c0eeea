/*
 * A shared volume is the directory volumes/ID of this node's member. Errors: grpc_fail(), with
 * UNAVAILABLE while the member is not mounted or has no leader.
 */
#ifndef PROTOFS_CSI_SHARED_DIRECTORY_H
#define PROTOFS_CSI_SHARED_DIRECTORY_H

#include <sys/types.h>

#include "csi/config.h"
#include "csi/grpc/grpc.h"

/* NOT_FOUND: no volume can have that ID. INVALID_ARGUMENT: it is empty. The others check it too. */
[[nodiscard]] int directory_check_id(struct grpc_call *call, const char *id);

/* Returns a descriptor. NOT_FOUND, unless CREATE. */
[[nodiscard]] int directory_open(struct grpc_call *call, const struct csi_config *config,
				 const char *id, bool create);

/* Also succeeds if the volume is gone. The next call continues a cancelled one. */
[[nodiscard]] int directory_remove(struct grpc_call *call, const struct csi_config *config,
				   const char *id);

/*
 * Gives DIR the first fsGroup that a pod asks for; FAILED_PRECONDITION for another. Pods on other
 * nodes may be using the files, so those stay as they are.
 */
[[nodiscard]] int directory_set_group(struct grpc_call *call, int dir, gid_t group);

#endif
