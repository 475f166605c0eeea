/* What the driver asks about PersistentVolumeClaims, their volumes and their pods. */
#ifndef PROTOFS_CSI_KUBE_CLAIMS_H
#define PROTOFS_CSI_KUBE_CLAIMS_H

#include <limits.h>

#include "csi/kube/objects.h"

#define KUBE_RESTORE_AT "csi.protofs/restore-at"

/* Reads that annotation of a claim. 1, or 0 if the claim has none. */
MUST_CHECK int kube_claim_restore_time(const struct kube *kube, const char *space, const char *name,
				       char ret[static KUBE_NAME_SIZE], struct reterr *err);

/* Reads the attribute subdir of the PersistentVolume with HANDLE; "" if unset. 1, or 0 if none has HANDLE. */
MUST_CHECK int kube_volume_subdir(const struct kube *kube, const char *handle,
				  char ret[static PATH_MAX], struct reterr *err);

/* Finds an unfinished pod that has the PersistentVolume NAME on a node that ACCEPTS selects. Otherwise as kube_pod_find(). */
MUST_CHECK int kube_volume_find_pod(const struct kube *kube, const char *name, const char *node,
				    kube_name_fn *accepts, const void *arg, struct kube_pod *ret,
				    struct reterr *err);

#endif
