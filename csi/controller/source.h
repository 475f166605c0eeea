/* The dataSource of a claim: another volume, now or at a past time. */
#ifndef PROTOFS_CSI_CONTROLLER_SOURCE_H
#define PROTOFS_CSI_CONTROLLER_SOURCE_H

#include "csi.pb-c.h"
#include "csi/kube/claims.h"
#include "csi/volume/volume.h"

struct source {
	struct volume volume; /* without a URL: the claim has no dataSource */
	bool unwanted;        /* the new claim has been deleted */
	struct kube_source details;
};

/* KUBE is nullptr outside a cluster. SOURCE is zeroed. Errors: grpc_fail(). */
[[nodiscard]] int source_read(struct grpc_call *call, const struct csi_config *config,
			      const struct kube *kube, const Csi__CreateVolumeRequest *request,
			      struct source *source);

#endif
