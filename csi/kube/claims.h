/* What the driver asks about PersistentVolumeClaims, their volumes and their pods. */
#ifndef PROTOFS_CSI_KUBE_CLAIMS_H
#define PROTOFS_CSI_KUBE_CLAIMS_H

#include <limits.h>

#include "csi/kube/objects.h"

constexpr char KUBE_RESTORE_AT[] = "csi.protofs/restore-at";

struct kube_source {
	bool has_time;
	char time[KUBE_NAME_SIZE]; /* that annotation of the new claim */
	char subdir[PATH_MAX];     /* the attribute of the source's PersistentVolume, or "" */
};

/* Describes the dataSource of a claim. -ENOENT no such claim; -ESTALE its source is not bound to HANDLE. */
[[nodiscard]] int kube_claim_source(const struct kube *kube, const char *space, const char *name,
				    const char *handle, struct kube_source *ret,
				    struct reterr *err);

/* Finds an unfinished pod that has the PersistentVolume NAME on a node that ACCEPTS selects. Otherwise as kube_pod_find(). */
[[nodiscard]] int kube_volume_find_pod(const struct kube *kube, const char *name, const char *node,
				       kube_name_fn *accepts, const void *arg, struct kube_pod *ret,
				       struct reterr *err);

/* -EBUSY if an unfinished pod on a node has a claim on a volume of DRIVER. */
[[nodiscard]] int kube_driver_check_unused(const struct kube *kube, const char *driver,
					   struct reterr *err);

#endif
