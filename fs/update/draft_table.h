/*
 * Finds the drafts of a name, on the store that applies updates. It mirrors the items, whose range of
 * keys is mostly tombstones. The functions require fs->names_lock.
 */
#ifndef PROTOFS_FS_UPDATE_DRAFT_TABLE_H
#define PROTOFS_FS_UPDATE_DRAFT_TABLE_H

#include "fs/core/core.h"
#include "tree/records/draft.h"

uint64_t draft_name_hash(uint64_t directory, const char *name);

/* Reads the items, once in each role. Their drafts are then *left* if no registration can own them. */
[[nodiscard]] int draft_table_load(struct fs *fs, struct tree *tree);
/* Makes room for one more. -ENOMEM. */
[[nodiscard]] int draft_table_reserve(struct fs *fs);
/* Adds DRAFT, or notes its new name. */
void draft_table_put(struct fs *fs, const struct tree_draft *draft);
void draft_table_remove(struct fs *fs, uint64_t inode);
/* The row with the lowest inode above AFTER, or nullptr. Only those with NAME_HASH count, unless that is 0. */
const struct draft_row *draft_table_next(const struct fs *fs, uint64_t after, uint64_t name_hash);

#endif
