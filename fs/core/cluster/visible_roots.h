/*
 * The roots that readers may see. In a cluster, the engine also has roots that no majority has yet,
 * and that a failover could take back. Each function behaves like the engine function named.
 */
#ifndef PROTOFS_FS_CORE_CLUSTER_VISIBLE_ROOTS_H
#define PROTOFS_FS_CORE_CLUSTER_VISIBLE_ROOTS_H

#include "engine/engine.h"
#include "fs/core/view.h"

/* engine_root_current */
[[nodiscard]] int visible_root_current(const struct fs_request *request, struct engine_root *ret);
/* engine_root_get */
[[nodiscard]] int visible_root_get(const struct fs_request *request, uint64_t seq,
				   struct engine_root *ret);
/* engine_root_range */
void visible_root_range(const struct fs_request *request, uint64_t *ret_first, uint64_t *ret_last);

#endif
