/* Passes the journal operations of a segment_source to the file. */
#include "store/adapters/journal.h"

#include "cloud/upload/attach.h"

static struct journal *journal_of(struct segment_source *source)
{
	return ((struct store_journal *)source)->journal;
}

static int load(struct segment_source *source, segment_source_record_fn *fn, void *arg,
		struct reterr *err)
{
	return journal_load(journal_of(source), fn, arg, err);
}

static int replace(struct segment_source *source, const void *const *records, const size_t *sizes,
		   size_t count, struct reterr *err)
{
	return journal_replace(journal_of(source), records, sizes, count, err);
}

int store_journal_init(struct store_journal *self, struct disk *disk, const struct uuid *store,
		       bool read_only)
{
	static const struct segment_source_ops ops = {.journal_load = load,
						      .journal_replace = replace};

	*self = (struct store_journal){.source.ops = &ops};
	return journal_new(disk, store, read_only, &self->journal);
}

void store_journal_done(struct store_journal *self)
{
	journal_free(self->journal);
	self->journal = nullptr;
}

int store_journal_position(struct disk *disk, struct attach_store *store, struct reterr *err)
{
	CLEANUP(store_journal_done) struct store_journal journal = {};

	const int r = store_journal_init(&journal, disk, &store->uuid, true);
	return r < 0 ? r : upload_load_position(&journal.source, store, err);
}
