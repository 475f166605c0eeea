/* The services by which the driver introduces itself. Their argument is a struct csi_config. */
#ifndef PROTOFS_CSI_IDENTITY_H
#define PROTOFS_CSI_IDENTITY_H

#include "csi/grpc/grpc.h"

extern const struct grpc_method identity_methods[];
/* The kubelet calls these on every socket in its plugins_registry. */
extern const struct grpc_method registration_methods[];

#endif
