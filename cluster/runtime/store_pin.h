/* Keeps the store attached while a thread uses it without LOCK. */
#ifndef PROTOFS_CLUSTER_RUNTIME_STORE_PIN_H
#define PROTOFS_CLUSTER_RUNTIME_STORE_PIN_H

#include "cluster/runtime/running.h"

/* Pins the store until cluster_unpin_store(). Both are nullptr if it is closed; SINK on a leader. */
struct store_pin {
	struct segment_source *source;
	struct segment_sink *sink;
};
void cluster_pin_store(struct cluster *cluster, struct store_pin *ret);
void cluster_unpin_store(struct cluster *cluster, struct store_pin *use);

/* Under LOCK. Implements core.defer_release; ARG is the cluster. */
[[nodiscard]] int cluster_defer_release(void *arg, struct segment_source *source,
					const struct source_point *point);
/* Releases the deferred points. Under LOCK, which is released while files are deleted. */
void cluster_release_points(struct cluster *cluster);

#endif
