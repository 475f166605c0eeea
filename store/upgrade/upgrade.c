/* The order of the migrations, and those that take a few lines. */
#include "store/upgrade/upgrade.h"

#include <stdio.h>
#include <string.h>

#include "base/model/layout.h"
#include "engine/changes.h"
#include "engine/format.h"
#include "engine/meta/superblock.h"
#include "engine/superblock_writer.h"
#include "process/log.h"
#include "tree/tree.h"

constexpr uint64_t STORED_NAMES = UINT64_C(128) << 32; /* a flag of formats 5 to 8 */

/*
 * A file copy of a mount that stored no names has its wal/, which a restore prefers unless the copy also has
 * .protofs/data. So the mount must list that from now on, even after its last atom is gone.
 */
static int keep_views_listed(struct engine *engine, struct reterr *err)
{
	const bool has_atoms = engine_shares(engine).other_segments > 0;
	struct superblock next;

	superblock_change_begin(engine, &next);
	if (has_atoms && !(next.flags & STORED_NAMES))
		next.flags &= ~SUPERBLOCK_FILES;
	return superblock_change_end(engine, &next, err);
}

int upgrade_files(struct engine *engine, struct disk *disk, bool raises, struct reterr *err)
{
	if (engine_format_number(engine) == FORMAT_CURRENT || !engine_may_upgrade(engine))
		return 0;
	int r = upgrade_downloads(engine, disk, err);
	if (r == 0)
		r = keep_views_listed(engine, err);
	if (r == 0 && raises)
		r = engine_raise_format(engine, err);
	return r < 0 ? r : raises;
}

void upgrade_reserved_name(struct tree *tree)
{
	static const char renamed[] = LAYOUT_DIRECTORY ".renamed";
	struct tree_attr attr;

	if (tree_lookup(tree, TREE_TOP, LAYOUT_DIRECTORY, &attr) < 0)
		return;
	const int r =
		tree_rename(tree, TREE_TOP, LAYOUT_DIRECTORY, TREE_TOP, renamed, RENAME_NOREPLACE);
	if (r == 0)
		log_warning("the name " LAYOUT_DIRECTORY " is reserved, so your file is now %s",
			    renamed);
	else
		log_warning("rename your file " LAYOUT_DIRECTORY
			    ", or copies of the mount lack the atoms. It cannot become %s: %s",
			    renamed, strerror(-r));
}
