/* Asks `protofs owner` who holds a volume. */
#ifndef PROTOFS_CSI_VOLUME_OWNER_H
#define PROTOFS_CSI_VOLUME_OWNER_H

#include "csi/volume/command.h"

struct owner {
	enum {
		OWNER_EMPTY,
		OWNER_HELD,
		OWNER_STOPPED,
		OWNER_RELEASED,
		OWNER_DESTROYING,
		OWNER_RESTORING,
	} state;
	char host[256]; /* both may be empty */
	char claim[128];
};

/* Errors: grpc_fail(). UNAVAILABLE the bucket could not be read. */
[[nodiscard]] int owner_read(struct grpc_call *call, const struct csi_config *config,
			     const char *url, const char *secret_dir, struct owner *ret);

typedef int owner_run_fn(void *arg, struct csi_command command, struct reterr *err);

/* The same by RUN, which adds the configuration and the Secret, and acts as command_run(). */
[[nodiscard]] int owner_read_by(struct grpc_call *call, const char *url, owner_run_fn *run,
				void *arg, struct owner *ret);
/* The same with -errno. CALL may be nullptr. */
[[nodiscard]] int owner_ask(const struct grpc_call *call, const char *url, owner_run_fn *run,
			    void *arg, struct owner *ret, struct reterr *err);

#endif
