/* Which modules a mount has. The order is that of their start; they stop in reverse. */
#include "fs/core/core.h"

const struct module *const fs_modules[FS_MODULES] = {
	[FS_MODULE_TOP] = &module_top,       [FS_MODULE_TREE] = &module_tree,
	[FS_MODULE_SNAP] = &module_snap,     [FS_MODULE_KEPT] = &module_kept,
	[FS_MODULE_SPACE] = &module_space,   [FS_MODULE_WAL] = &module_wal,
	[FS_MODULE_ATOMS] = &module_atoms,   [FS_MODULE_ATOMS_IN] = &module_atoms_in,
	[FS_MODULE_VALUES] = &module_values, [FS_MODULE_ROOTS] = &module_roots,
	[FS_MODULE_COPY] = &module_copy,     [FS_MODULE_CACHE] = &module_cache,
	[FS_MODULE_CTL] = &module_ctl,       [FS_MODULE_AUTO_GC] = &module_auto_gc,
};
