/*
 * What the census of a large remote keeps between sessions; see docs/internals/formats.md. These are
 * files beside the journal, whose older readers would refuse a new item. DIRECTORY may be nullptr.
 */
#ifndef PROTOFS_CLOUD_UPLOAD_CENSUS_FILE_H
#define PROTOFS_CLOUD_UPLOAD_CENSUS_FILE_H

#include "cloud/usage/ledger.h"

/* The results at a clean stop. A session that changes the remote adds a manifest first. */
struct census_summary {
	struct hash remote_id, manifest; /* it holds only while both are the same */
	uint64_t audited_ns;
	uint64_t counted_ns; /* when the ledger last began with a listing */
};

/* A summary only spares a listing, so a failure to save it is no error. */
void census_file_save(const char *directory, const struct census_summary *summary,
		      struct slice ledger);
/* RET is zeroed after an error. -ENOENT; -EBADMSG. */
int census_file_load(const char *directory, struct census_summary *ret, struct buf *ret_ledger);

/* A missing summary is no error. */
[[nodiscard]] int census_file_remove(const char *directory, struct reterr *err);

/* Returns 1 if a sweep (sweep.h) is owed, 0 if none is, or -errno. */
[[nodiscard]] int census_file_owes_sweep(const char *directory, struct reterr *err);
[[nodiscard]] int census_file_set_sweep(const char *directory, bool owed, struct reterr *err);

#endif
