/* CSI's controller service. Its argument is a struct csi_config whose host is CONTROLLER_HOST. */
#ifndef PROTOFS_CSI_CONTROLLER_CONTROLLER_H
#define PROTOFS_CSI_CONTROLLER_CONTROLLER_H

#include "csi/grpc/grpc.h"

/* Marks a filesystem that is still being created. No machine can have this name. */
#define CONTROLLER_HOST "protofs-csi:controller"

extern const struct grpc_method controller_methods[];

#endif
