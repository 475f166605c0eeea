/* The CSI node service. */
#ifndef PROTOFS_CSI_NODE_NODE_H
#define PROTOFS_CSI_NODE_NODE_H

#include "csi/config.h"
#include "csi/grpc/grpc.h"

struct node;

/* Their argument is a struct node. */
extern const struct grpc_method node_methods[];

/* Resumes the volumes in the state directory. CONFIG is borrowed. */
[[nodiscard]] int node_open(const struct csi_config *config, struct node **ret, struct reterr *err);
/* Releases the volumes only if their supervisors cannot outlive the driver. No call may be running. */
void node_close(struct node *node);

/* Runs the supervisor of the volume KEY. Only a detached one obeys STOP_FD: a pod must outlast its eviction. */
[[nodiscard]] int node_supervise(const struct csi_config *config, const char *key, bool detach,
				 int stop_fd, struct reterr *err);

#endif
