/* What fs/update/ keeps for drafts. All but TURNS is protected by fs->names_lock. */
#ifndef PROTOFS_FS_CORE_DRAFT_STATE_H
#define PROTOFS_FS_CORE_DRAFT_STATE_H

#include "base/lock.h"
#include "engine/engine.h"

struct fs;

typedef void draft_changed_fn(struct fs *fs, uint64_t directory, const char *name);

/* The hashes are odd, so the sizes of their tables are too. */
struct draft_table {
	draft_changed_fn *changed; /* immutable within a role */
	struct tree *tree;         /* from which the rows were loaded, or nullptr */
	struct draft_row {
		uint64_t inode; /* first, as the sort key */
		uint64_t name_hash;
		bool is_left;
	} * rows;
	size_t count, capacity;
	struct removed_name {
		uint64_t name_hash;
		struct engine_pointer atom;
	} removed[255];
	struct mutex turns[63]; /* held while a draft is published, by the hash of its name */
};

#endif
