/* Gives a new file its owner, extended attributes, ACLs, mode and times. */
#ifndef PROTOFS_ADMIN_EXPORT_ATTRIBUTES_H
#define PROTOFS_ADMIN_EXPORT_ATTRIBUTES_H

#include "admin/export/entry.h"

/* The open file FD or, if NAME is set, that entry of the directory FD. A link is not followed. */
struct new_file {
	int fd;
	const char *name;
};

/* Removes the ACLs that FILE has inherited from its directory. */
void attributes_disinherit(const struct new_file *file);

/*
 * Sets as many as possible. Returns false, with the cause in ERR, if one is missing. For an ordinary
 * user, those that only root may set do not count.
 */
bool attributes_apply(const struct new_file *file, const struct export_entry *entry,
		      struct reterr *err);

#endif
