/* The public interface of the upload journal. One caller at a time. */
#include <errno.h>
#include <string.h>

#include "engine/core.h"

int engine_journal_load(struct engine *e, engine_journal_fn *fn, void *arg, struct reterr *err)
{
	return journal_load(e->journal, fn, arg, err);
}

/* The first record binds the store to its directory (identity.c). */
static int check_first(struct engine *e, struct reterr *err)
{
	int r = engine_check_writable(e, err);
	if (r < 0 || journal_size(e->journal))
		return r;
	r = journal_exists(e->disk);
	if (r < 0)
		return reterr_set(err, r, "cannot open the journal: %s", strerror(-r));
	return r > 0 ? 0 : identity_settle(e, err);
}

/* If this fails, the next open repeats it. */
static void note_journal(struct engine *e)
{
	struct superblock next;

	superblock_change_begin(e, &next);
	next.flags |= SUPERBLOCK_UPLOADS;
	(void)superblock_change_end(e, &next, nullptr);
}

int engine_journal_append(struct engine *e, const void *record, size_t size, struct reterr *err)
{
	const bool is_first = journal_size(e->journal) == 0;

	int r = check_first(e, err);
	if (r < 0)
		return r;
	r = journal_append(e->journal, record, size, err);
	/* Eviction depends on journalled uploads, so a full disk must not block them. */
	if (r == -ENOSPC && reserve_release(e)) {
		r = journal_append(e->journal, record, size, err);
		reserve_restore(e);
	}
	if (r == 0 && is_first)
		note_journal(e);
	return r;
}

int engine_journal_replace(struct engine *e, const void *const *records, const size_t *sizes,
			   size_t count, struct reterr *err)
{
	const bool is_first = journal_size(e->journal) == 0;

	int r = check_first(e, err);
	if (r < 0)
		return r;
	r = journal_replace(e->journal, records, sizes, count, err);
	if (r == -ENOSPC && reserve_release(e)) {
		r = journal_replace(e->journal, records, sizes, count, err);
		reserve_restore(e);
	}
	if (r == 0 && is_first)
		note_journal(e);
	return r;
}
