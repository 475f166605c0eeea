/* Gathers the facts for takeover_decide() from Kubernetes, and explains its verdict. */
#ifndef PROTOFS_CSI_NODE_INQUIRY_H
#define PROTOFS_CSI_NODE_INQUIRY_H

#include "csi/kube/objects.h"
#include "csi/node/holder.h"
#include "csi/node/takeover.h"
#include "csi/volume/owner.h"

struct inquiry {
	/* The caller sets these, and zeroes the rest. */
	struct owner owner;
	struct holder self;
	const struct kube_pod *pod; /* that asks */
	const char *volume_name;    /* of the PersistentVolume */
	const char *claim_from;     /* its annotation */

	struct takeover_facts facts;
	struct holder holder;
	struct kube_node holder_node; /* both have an empty name unless they exist */
	struct kube_pod holder_pod;
	struct reterr api_error;
};

/* KUBE may be nullptr. Returns whether a take-over is allowed, and the message for the pod's event. */
[[nodiscard]] bool inquiry_run(struct inquiry *inquiry, const struct kube *kube,
			       char message[static GRPC_ERROR_SIZE]);

#endif
