/*
 * Point-in-time recovery from a remote. Each manifest has the time of its recovery point, which can
 * be restored until the owner deletes one of its segments. Both functions return -ENOENT if there
 * is no manifest, and -ERANGE if none has a time.
 */
#ifndef PROTOFS_CLOUD_MANIFEST_HISTORY_H
#define PROTOFS_CLOUD_MANIFEST_HISTORY_H

#include "cloud/cloud.h"

struct history_range {
	uint64_t oldest_ns, newest_ns;
};

/* Finds the newest run of points that have all their objects. -EBADMSG the newest lacks some. */
[[nodiscard]] int history_range(struct block_store *store, struct reterr *err,
				struct history_range *ret);

/*
 * Finds the newest point that is not after AT_NS. -ERANGE there is none or, without RESTORE_ACCEPT,
 * it lacks objects; ERR then has the earliest time that can be restored.
 */
[[nodiscard]] int history_find(struct block_store *store, uint64_t at_ns, unsigned flags,
			       struct reterr *err, struct restore_point *ret);

#endif
