/* Pods, nodes, volumes and events. The chart allows exactly the calls of this folder. */
#ifndef PROTOFS_CSI_KUBE_OBJECTS_H
#define PROTOFS_CSI_KUBE_OBJECTS_H

#include <stdint.h>

#include "csi/kube/client.h"

constexpr int KUBE_NAME_SIZE = 254;

/* Whether TEXT can be a name or UID. Callers pass no others, so paths need no escaping. */
bool kube_is_name(const char *text);
/* Parses a size such as "10Gi", "5G" or "1e9", rounding up. -EINVAL. */
[[nodiscard]] int kube_parse_quantity(const char *text, uint64_t *ret);

/* The UID of the namespace kube-system, which by convention identifies a cluster. */
[[nodiscard]] int kube_cluster_uid(const struct kube *kube, char ret[static KUBE_NAME_SIZE],
				   struct reterr *err);

struct kube_pod {
	char space[KUBE_NAME_SIZE], name[KUBE_NAME_SIZE], uid[KUBE_NAME_SIZE];
};

/* 1 or 0. A pod that is terminating still exists. */
[[nodiscard]] int kube_pod_exists(const struct kube *kube, const struct kube_pod *pod,
				  struct reterr *err);
/* Finds a pod by the start of its UID, on NODE or, if that is "", anywhere. 1 or 0. */
[[nodiscard]] int kube_pod_find(const struct kube *kube, const char *node, const char *uid_prefix,
				struct kube_pod *ret, struct reterr *err);
/* Deletes POD gracefully, and never a successor of the same name. 0 also if it is gone. */
[[nodiscard]] int kube_pod_delete(const struct kube *kube, const struct kube_pod *pod,
				  struct reterr *err);

struct kube_node {
	char name[KUBE_NAME_SIZE];
	bool ready, out_of_service;
};

typedef bool kube_name_fn(const void *arg, const char *name);

/* Finds the node that ACCEPTS selects. NAME, unless "", narrows the search. 1 or 0. */
[[nodiscard]] int kube_node_find(const struct kube *kube, const char *name, kube_name_fn *accepts,
				 const void *arg, struct kube_node *ret, struct reterr *err);

/* Whether the kubelet of the node NAME has begun a graceful shutdown. 1 or 0. */
[[nodiscard]] int kube_node_shuts_down(const struct kube *kube, const char *name,
				       struct reterr *err);

#define KUBE_CLAIM_FROM "csi.protofs/claim-from"

struct kube_volume {
	uint64_t capacity;
	char claim_from[KUBE_NAME_SIZE]; /* the annotation, or "" */
};

/* Reads a PersistentVolume. -ENOENT also if its volumeHandle is not URL, apart from final slashes. */
[[nodiscard]] int kube_volume_get(const struct kube *kube, const char *name, const char *url,
				  struct kube_volume *ret, struct reterr *err);

enum kube_event_type { KUBE_WARNING, KUBE_NORMAL };

/* Posts an event from NODE about POD or, if that is nullptr, about NODE itself. */
[[nodiscard]] int kube_event(const struct kube *kube, const char *node, const struct kube_pod *pod,
			     enum kube_event_type type, const char *reason, const char *message,
			     struct reterr *err);

#endif
