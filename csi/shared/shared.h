/* The services of a driver with --shared. The argument of each is the struct csi_config. */
#ifndef PROTOFS_CSI_SHARED_SHARED_H
#define PROTOFS_CSI_SHARED_SHARED_H

#include "csi/grpc/grpc.h"

extern const struct grpc_method shared_controller_methods[], shared_node_methods[];

#endif
