/* The label of the members' nodes. The kubelet sets it, and each shared volume requires it of its pods' nodes. */
#ifndef PROTOFS_CSI_SHARED_TOPOLOGY_H
#define PROTOFS_CSI_SHARED_TOPOLOGY_H

#include "csi.pb-c.h"
#include "csi/config.h"

struct topology {
	Csi__Topology message;
	Csi__Entry segment, *segments[1];
	char key[CSI_NAME_MAX + sizeof("/member")];
};

/* Returns the message, which points into TOPOLOGY. */
Csi__Topology *topology_init(struct topology *topology, const struct csi_config *config);

#endif
