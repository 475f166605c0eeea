/*
 * The migrations from earlier formats. The rest of the program knows only FORMAT_CURRENT.
 *
 *    what                                   from           when
 *    downloads in one file (download.c)     version 0.5.0  upgrade_files(), before the number rises
 *    file copies that have wal/             version 0.8.0  likewise
 *    the format number                      all            upgrade_files()
 *    a user's file `.protofs`               version 0.2.0  the first writer of the tree
 *    auxiliary files in a log (space.c)     version 0.1.0  each open of a tree that lacks them
 *
 * The number does not tell whether the tree is migrated, since a clone, a follower and a restore get
 * their tree from elsewhere. So each step of the tree tests the tree itself.
 *
 * Every step can be repeated, and removes nothing before its replacement is durable. After a crash or a
 * full disk, the next open goes on.
 */
#ifndef PROTOFS_STORE_UPGRADE_UPGRADE_H
#define PROTOFS_STORE_UPGRADE_UPGRADE_H

#include "base/reterr.h"

struct disk;
struct engine;
struct fs_upgrade;
struct tree;

/*
 * Converts the files of the store that ENGINE has opened on DISK, and with RAISES its number. Returns 1
 * if that has risen. A current or read-only store stays as it is. After a failure, it remains
 * usable in the previous format.
 */
[[nodiscard]] int upgrade_files(struct engine *engine, struct disk *disk, bool raises,
				struct reterr *err);
/* Its first step. -ENOSPC, before any change: the disk has no room for the converted files. */
[[nodiscard]] int upgrade_downloads(struct engine *engine, struct disk *disk, struct reterr *err);

/* Renames a user's file that has the name of the views. Logs what it did. */
void upgrade_reserved_name(struct tree *tree);

/* As fs_options.upgrade. */
[[nodiscard]] int upgrade_space(const struct fs_upgrade *upgrade);

#endif
