/*
 * With writers=any, the changes of stored names are updates (docs/internals/writers.md). Removals,
 * renames and directories use the kinds of ordinary files. UPDATE_NAME_ATOMS links names to atoms that
 * the sender has appended before.
 *
 * Its DATA is a list of entries: the u64 numbers of name_update.c, the segment's UUID, and the name with
 * a NUL. Each entry is one transaction, whose receipt has the entry's MARK as its result. So an update
 * that is sent again never repeats an entry, but may end before the last one.
 */
#ifndef PROTOFS_FS_UPDATE_NAME_UPDATE_H
#define PROTOFS_FS_UPDATE_NAME_UPDATE_H

#include "fs/core/view.h"
#include "fs/update/links.h"
#include "tree/update/update.h"

/* What a name must hold for its entry to take effect. Any other value is the inode of a link. */
constexpr int NAME_UPDATE_ANY = 0;
constexpr uint64_t NAME_UPDATE_ABSENT = UINT64_MAX;

struct name_entry {
	uint64_t directory;
	const char *name; /* borrowed */
	struct named_atom atom;
	uint64_t expected;
	uint64_t mark; /* not 0 */
};

/*
 * Sets RET to the mark of the last entry that has taken effect, or to 0. An error is that of the first
 * entry: -ENOENT its atom was collected or lost; -EEXIST the name holds something unexpected; or as
 * client_update().
 */
[[nodiscard]] int name_update_send(struct fs_request *request, const struct name_entry *entries,
				   size_t count, uint64_t *ret);

/* On the leader: as tree_update_apply(), but with all that a change of stored names requires. */
[[nodiscard]] int name_update_apply(struct fs *fs, const struct update *update,
				    const struct remote_caller *caller, struct receipt *receipt,
				    struct reterr *err);

#endif
