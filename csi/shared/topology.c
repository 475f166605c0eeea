/* Builds the one topology that all shared volumes have. */
#include "csi/shared/topology.h"

#include <stdio.h>

Csi__Topology *topology_init(struct topology *topology, const struct csi_config *config)
{
	(void)snprintf(topology->key, sizeof(topology->key), "%s/member", config->name);
	csi__entry__init(&topology->segment);
	topology->segment.key = topology->key;
	topology->segment.value = "true";
	topology->segments[0] = &topology->segment;
	csi__topology__init(&topology->message);
	topology->message.segments = topology->segments;
	topology->message.n_segments = 1;
	return &topology->message;
}
