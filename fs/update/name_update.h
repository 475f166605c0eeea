/*
 * The updates of stored names (docs/internals/writers.md). Removals, renames and directories use the kinds
 * of ordinary files. UPDATE_NAME_ATOMS links names to atoms that have been appended before.
 *
 * Its DATA is a list of entries: the u64 numbers of name_update.c, the segment's UUID, and the name with
 * a NUL. Each entry is one transaction, whose receipt has the entry's MARK as its result. So an update
 * that is sent again never repeats an entry, but may end before the last one.
 *
 * An error is that of the first entry: -ENOENT its atom was collected or lost; -EEXIST the name holds
 * something unexpected.
 */
#ifndef PROTOFS_FS_UPDATE_NAME_UPDATE_H
#define PROTOFS_FS_UPDATE_NAME_UPDATE_H

#include "fs/core/view.h"
#include "fs/update/drafts.h"

/* What a name must hold for its entry to take effect. Any other value is the inode of a link. */
constexpr int NAME_UPDATE_ANY = 0;
constexpr uint64_t NAME_UPDATE_ABSENT = UINT64_MAX;

/* In FLAGS of UPDATE_NAME_ATOMS, for a restore: the atoms may be missing. It is never sent. */
constexpr int NAME_UPDATE_EARLY = 1;
/* The atom is the next version of the record, whose writers thus keep their name. */
constexpr int NAME_UPDATE_VERSION = 2;

struct name_entry {
	uint64_t directory;
	const char *name; /* borrowed */
	struct named_atom atom;
	uint64_t expected;
	uint64_t mark; /* not 0 */
};

/* Appends ENTRY to the DATA of an UPDATE_NAME_ATOMS. -EFBIG, -ENOMEM. */
[[nodiscard]] int name_update_encode(const struct name_entry *entry, struct buf *out);

/* Whether UPDATE creates, moves or removes the name of an atom, or a draft. A user's snapshot can. */
bool name_update_concerns(const struct update *update);
/* As tree_apply() for such an update, with all that the collector of atoms requires. */
[[nodiscard]] int name_update_apply(const struct applying *self);

#endif
