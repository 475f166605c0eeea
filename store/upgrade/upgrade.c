/* The order of the migrations, and those that take a few lines. */
#include "store/upgrade/upgrade.h"

#include <stdio.h>
#include <string.h>

#include "base/model/layout.h"
#include "engine/format.h"
#include "process/log.h"
#include "tree/tree.h"

int upgrade_files(struct engine *engine, struct disk *disk, struct reterr *err)
{
	if (engine_format_number(engine) == FORMAT_CURRENT || !engine_may_upgrade(engine))
		return 0;
	int r = upgrade_downloads(engine, disk, err);
	if (r == 0)
		r = engine_raise_format(engine, err);
	return r < 0 ? r : 1;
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
