/* Fills an empty store from a backup, a copy of a mount or a bucket; or only checks that it could. */
#ifndef PROTOFS_ADMIN_RESTORE_RESTORE_H
#define PROTOFS_ADMIN_RESTORE_RESTORE_H

#include "admin/restore/restore_from.h"

struct store_cloud;

struct restore_result {
	uint64_t segments, bytes, unverified;
	bool has_root;
	bool has_atoms;  /* segments other than those of files */
	bool incomplete; /* the restore needs the permission to lose data */
};

/*
 * Imports the segments and the root of FROM into E. Logs each file that cannot be restored, and then
 * fails unless FROM allows data loss. After a failure, the store must be discarded. CLOUD is nullptr,
 * or uploads the segments of E.
 */
[[nodiscard]] int restore_run(struct restore_from *from, struct engine *e,
			      struct store_cloud *cloud, struct restore_result *ret,
			      struct reterr *err);

/* Reads and logs the same as restore_run(), but stores nothing. A loss is no error. */
[[nodiscard]] int restore_check(struct restore_from *from, struct restore_result *ret,
				struct reterr *err);

/* restore_store.c: creates a store with the data and the properties of a restore's source. */

/*
 * With a bucket in SETTINGS, it uploads and evicts meanwhile. All manifests but the last have
 * MARK_RESTORING, so nobody can open the bucket before it is complete. -EEXIST the bucket is not empty.
 */
[[nodiscard]] int restore_store(struct restore_from *from, const char *path,
				struct settings *settings, struct restore_result *ret,
				struct reterr *err);

#endif
