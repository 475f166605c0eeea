/* A NodePublishVolume request, checked. Errors: grpc_fail(). */
#ifndef PROTOFS_CSI_NODE_ORDER_H
#define PROTOFS_CSI_NODE_ORDER_H

#include <sys/types.h>

#include "csi/kube/objects.h"
#include "csi/volume/fields.h"

struct order {
	const Csi__NodePublishVolumeRequest *request;
	struct attributes attributes;
	struct access access;
	bool lossless;                    /* durability=cloud */
	gid_t group;                      /* fsGroup, or BIND_NO_GROUP */
	struct kube_pod pod;              /* may be empty */
	char volume_name[KUBE_NAME_SIZE]; /* of the PersistentVolume; may be empty */
};

[[nodiscard]] int order_parse(struct grpc_call *call, const Csi__NodePublishVolumeRequest *request,
			      struct order *ret);
/* The same for a shared volume. Of the attributes, it sets only CREATE. */
[[nodiscard]] int order_parse_shared(struct grpc_call *call,
				     const Csi__NodePublishVolumeRequest *request,
				     struct order *ret);
[[nodiscard]] int order_check_target(struct grpc_call *call, const char *target);

#endif
