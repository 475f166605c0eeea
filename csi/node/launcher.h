/*
 * Starts and ends a volume's supervisor: as a pod if the driver has --volume-pod, and otherwise as a
 * detached process. No other file depends on which of them runs.
 */
#ifndef PROTOFS_CSI_NODE_LAUNCHER_H
#define PROTOFS_CSI_NODE_LAUNCHER_H

#include "csi/kube/volume_pod.h"
#include "csi/supervisor/remote.h"

struct launcher {
	/* The caller sets these, and zeroes the rest. */
	const struct csi_config *config;
	struct remote *remote;
	struct volume_pod pod; /* without a template, only its key is used */

	struct reterr progress; /* the last result of volume_pod_start() */
	uint64_t start_ms;      /* when to repeat that call */
	uint64_t hold_ms;       /* when to try volume_pod_hold_node() */
};

/* 0: the supervisor answers. -EINPROGRESS: its pod is starting, so call again. */
[[nodiscard]] int launcher_start(struct launcher *l, struct reterr *err);

/* These log their failures, which must not delay a release. */

/* Call it repeatedly during a release. Asks autoscalers to keep this node. */
void launcher_hold_node(struct launcher *l);
/* Only after the release, or to replace a pod that cannot release. */
void launcher_end(struct launcher *l);

#endif
