/* Recreates the names of a portable copy in a tree, and compares them with its point. */
#ifndef PROTOFS_ADMIN_BACKUP_PORTABLE_NAMES_H
#define PROTOFS_ADMIN_BACKUP_PORTABLE_NAMES_H

#include "admin/backup/portable_copy.h"
#include "admin/backup/restore_from.h"
#include "codec/point_file.h"

/*
 * The segments of POINT are sorted by UUID. A missing name is a flaw of FROM. A name that POINT does
 * not list is kept if its atom is.
 */
MUST_CHECK int portable_names_load(const struct portable_copy *copy, const struct point_file *point,
				   struct restore_from *from, struct tree *tree,
				   struct reterr *err);

#endif
