/* Asks `protofs owner` who holds a volume. */
#ifndef PROTOFS_CSI_VOLUME_OWNER_H
#define PROTOFS_CSI_VOLUME_OWNER_H

#include "csi/volume/volume.h"

struct owner {
	enum { OWNER_EMPTY, OWNER_HELD, OWNER_STOPPED, OWNER_RELEASED, OWNER_DESTROYING } state;
	char host[256]; /* both may be empty */
	char claim[128];
};

/* Errors: grpc_fail(). UNAVAILABLE the bucket could not be read. */
MUST_CHECK int owner_read(struct grpc_call *call, const struct csi_config *config, const char *url,
			  const char *secret_dir, struct owner *ret);

#endif
