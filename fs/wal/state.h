/* The state of the module wal/. */
#ifndef PROTOFS_FS_WAL_STATE_H
#define PROTOFS_FS_WAL_STATE_H

#include "fs/wal/leases.h"

struct wal_state {
	struct wal_checksums *checksums;
	struct leases *leases;
	atomic_bool unsynced; /* the last listing could not commit all writes */
};

static inline struct wal_state *wal_state_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_WAL);
}

static inline struct leases *wal_leases(const struct fs_request *request)
{
	return wal_state_of(request)->leases;
}

#endif
