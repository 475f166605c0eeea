/* A segment_source that offers only the upload journal, without the cost of opening the engine. */
#ifndef PROTOFS_STORE_ADAPTERS_JOURNAL_H
#define PROTOFS_STORE_ADAPTERS_JOURNAL_H

#include <protofs/segment_source.h>

#include "engine/meta/journal.h"

struct attach_store;

struct store_journal {
	struct segment_source source;
	struct journal *journal;
};

/* As journal_new(). */
[[nodiscard]] int store_journal_init(struct store_journal *self, struct disk *disk,
				     const struct uuid *store, bool read_only);
void store_journal_done(struct store_journal *self); /* accepts a zeroed one */

/* As upload_load_position(), for any store whose uploader is not running. */
[[nodiscard]] int store_journal_position(struct disk *disk, struct attach_store *store,
					 struct reterr *err);

#endif
