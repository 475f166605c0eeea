/* Runs a key audit for a command, and saves the record that a repair has used. */
#include "admin/check/keys.h"

#include "cloud/keys/key_audit.h"
#include "process/log.h"
#include "store/config/key_files.h"

int keys_fsck(struct keys_fsck *fsck, struct block_store *remote, struct reterr *err)
{
	struct key_audit audit;

	if (!fsck->format->encrypted)
		return 0;
	int r = key_audit_check(remote, &fsck->format->id, &fsck->format->record, &audit, err);
	if (r < 0)
		return r;
	if (audit.unverifiable)
		log_warning(KEYS_UNVERIFIABLE, fsck->store);
	fsck->problem = audit.problem;
	if (!fsck->repair || audit.problem.code == 0)
		return 0;
	r = key_audit_repair(remote, &audit, err);
	if (r < 0)
		return r;
	fsck->fixed = audit.problem.code == 0;
	if (!fsck->fixed)
		fsck->problem = audit.problem;
	return key_files_save(fsck->store, &audit.record, err);
}
