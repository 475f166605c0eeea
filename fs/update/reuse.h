/*
 * A record that is written with unchanged contents keeps its atom. tar and vim take the old name away
 * before they write, so the last names that were removed on this store count too.
 */
#ifndef PROTOFS_FS_UPDATE_REUSE_H
#define PROTOFS_FS_UPDATE_REUSE_H

#include "fs/update/links.h"
#include "fs/update/payload.h"

struct fs;

/* NAME has lost what FORMER describes. With names_lock. */
void reuse_remember(struct fs *fs, uint64_t directory, const char *name,
		    const struct former *former);
/* Whether NAME has, or just had, an atom with CONTENT. Call after naming_begin(), without locks. */
bool reuse_find(struct fs *fs, struct tree *tree, uint64_t directory, const char *name,
		const struct content *content, struct engine_pointer *ret);

#endif
