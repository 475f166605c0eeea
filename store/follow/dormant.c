/* Reads, advances and deletes the journal of a released store. */
#include "store/follow/dormant.h"

#include <errno.h>
#include <string.h>

#include "engine/meta/journal_format.h"
#include "store/adapters/journal.h"
#include "store/follow/position.h"

int dormant_position(struct disk *released, struct attach_store *store, struct reterr *err)
{
	struct attach_store owner = *store;
	struct reterr why = {};

	const int r = position_load(store->path, &store->position, &why);
	if (released && store->position.n == 0 &&
	    store_journal_position(released, &owner, nullptr) == 0)
		store->position = owner.position;
	return r < 0 && store->position.n == 0 ? reterr_set(err, r, "%s", why.text) : 0;
}

int dormant_resume(struct disk *disk, struct block_store *remote, const struct attach_store *store,
		   enum upload_resumption how, struct reterr *err)
{
	CLEANUP(store_journal_done) struct store_journal journal = {};

	const int r = store_journal_init(&journal, disk, &store->uuid, how == UPLOAD_RESUME_CHECK);
	return r < 0 ? r : upload_resume(&journal.source, remote, store, how, err);
}

int dormant_end(struct disk *disk, struct reterr *err)
{
	int r = disk->ops->unlink(disk, JOURNAL_PATH);
	if (r == 0 || r == -ENOENT) /* an earlier attempt may have failed between these steps */
		r = disk->ops->sync_dir(disk, "");
	return r < 0 ? reterr_set(err, r, "cannot delete the upload journal: %s", strerror(-r)) : 0;
}
