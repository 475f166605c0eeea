/* The versions that introduced each enum cluster_feature. */
#ifndef PROTOFS_CLUSTER_RUNTIME_FEATURES_H
#define PROTOFS_CLUSTER_RUNTIME_FEATURES_H

#include "cluster/cluster.h"
#include "cluster/consensus/message.h"

static const struct {
	uint64_t protocol;
	const char *release;
	const char *option, *adjective; /* for messages */
} cluster_features[CLUSTER_FEATURES] = {
	[CLUSTER_PORTABLE] = {MESSAGE_VERSION_PORTABLE, "0.5.0", "portable", "portable"},
	[CLUSTER_COMPACTED] = {MESSAGE_VERSION_REMNANTS, "0.7.0", "--compact", "compacted"},
};

#endif
