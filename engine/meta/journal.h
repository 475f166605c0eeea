/*
 * The upload journal: opaque records that are appended, or replaced as a whole. journal_format.c
 * has the format. One caller at a time, except for journal_size.
 */
#ifndef PROTOFS_ENGINE_META_JOURNAL_H
#define PROTOFS_ENGINE_META_JOURNAL_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/engine.h"

struct journal;

/* 1 if the journal exists, 0 if not, or the disk's error. */
[[nodiscard]] int journal_exists(struct disk *disk);

/* Does no I/O. With READ_ONLY, not even a torn tail is truncated. -ENOMEM. */
[[nodiscard]] int journal_new(struct disk *disk, const struct uuid *store, bool read_only,
			      struct journal **ret);
void journal_free(struct journal *journal); /* accepts nullptr; writes nothing */

/*
 * As engine_journal_load, _append and _replace. -EBADMSG corrupt, though REPLACE overwrites a
 * corrupt file; -ENOSPC nothing changed.
 */
[[nodiscard]] int journal_load(struct journal *journal, engine_journal_fn *fn, void *arg,
			       struct reterr *err);
[[nodiscard]] int journal_append(struct journal *journal, const void *record, size_t size,
				 struct reterr *err);
[[nodiscard]] int journal_replace(struct journal *journal, const void *const *records,
				  const size_t *sizes, size_t count, struct reterr *err);

/*
 * Appends a clean-shutdown mark, if anything was appended since the open. An unreadable last record
 * is then corrupt, not torn.
 */
[[nodiscard]] int journal_mark(struct journal *journal, struct reterr *err);

/* Bytes of disk. */
uint64_t journal_size(struct journal *journal);

/*
 * For `fsck --repair`, with the journal closed: truncates it at a corruption or a torn tail, marks
 * the gap, and keeps a copy in lost+found/.
 */
[[nodiscard]] int journal_repair(struct disk *disk, const struct uuid *store, struct reterr *err);

#endif
