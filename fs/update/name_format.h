/* The name of a record selects the format of its atom. Each NAME is one component of a path. */
#ifndef PROTOFS_FS_UPDATE_NAME_FORMAT_H
#define PROTOFS_FS_UPDATE_NAME_FORMAT_H

#include "fs/update/payload.h"
#include "tree/records/nested.h"

/* Whether NAME is a temporary name of rsync. RET is the final name in either case. */
bool name_is_temporary(const char *name, char ret[static TREE_NAME_MAX + 1]);
/* The format that the suffix of the final name selects. */
uint8_t name_format(const char *name);
/* Errors as format_check(). WHY then says that NAME is an atom of the format FALLBACK. */
[[nodiscard]] int name_format_check(struct tree *tree, uint64_t directory, const char *name,
				    const struct content *content, uint8_t fallback,
				    struct reterr *why);
/* For messages: the path below atoms/in, or else NAME. */
const char *name_path(struct tree *tree, uint64_t directory, const char *name,
		      char ret[static NESTED_PATH_SIZE]);

#endif
