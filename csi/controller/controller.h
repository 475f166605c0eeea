/* CSI's controller service. Its argument is a struct controller. */
#ifndef PROTOFS_CSI_CONTROLLER_CONTROLLER_H
#define PROTOFS_CSI_CONTROLLER_CONTROLLER_H

#include "csi/config.h"
#include "csi/grpc/grpc.h"
#include "csi/kube/client.h"

/* Marks a filesystem that is still being created. No machine can have this name. */
constexpr char CONTROLLER_HOST[] = "protofs-csi:controller";

struct controller {
	const struct csi_config *config; /* its host is CONTROLLER_HOST */
	struct kube *kube;               /* nullptr outside a cluster */
};

extern const struct grpc_method controller_methods[];

#endif
