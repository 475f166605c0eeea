/* The pod of a volume's supervisor. The chart supplies its template. */
#ifndef PROTOFS_CSI_KUBE_VOLUME_POD_H
#define PROTOFS_CSI_KUBE_VOLUME_POD_H

#include "csi/kube/objects.h"

/* Reads a JSON object with `metadata` and `spec`. The caller frees it with json_free(). */
[[nodiscard]] int volume_pod_load_template(const char *path, yajl_val *ret, struct reterr *err);

/* NODE and KEY determine the pod's name, so a volume has at most one on each node. */
struct volume_pod {
	const struct kube *kube;
	yajl_val template;
	const char *node, *key, *url;
	const char *volume_name;     /* of the PersistentVolume, or "" */
	const char *service_account; /* "": that of the template */
};

/*
 * Takes the next step towards a running pod: creates it, or deletes one that has ended. Returns
 * -EINPROGRESS with the pod's state in ERR, or another error if it cannot start.
 */
[[nodiscard]] int volume_pod_start(const struct volume_pod *pod, struct reterr *err);
/* Keeps drains and autoscalers from evicting the pod, and so from removing its node. */
[[nodiscard]] int volume_pod_hold_node(const struct volume_pod *pod, struct reterr *err);
/* 0 also if there is none. */
[[nodiscard]] int volume_pod_delete(const struct volume_pod *pod, struct reterr *err);

/* -EBUSY, with its claim in ERR, if any volume has a pod in the namespace SPACE. */
[[nodiscard]] int volume_pod_check_none(const struct kube *kube, const char *space,
					struct reterr *err);

#endif
