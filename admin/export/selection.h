/* The paths that an export was asked for. */
#ifndef PROTOFS_ADMIN_EXPORT_SELECTION_H
#define PROTOFS_ADMIN_EXPORT_SELECTION_H

#include "admin/export/node.h"

/* Borrows its paths, which are sorted so that a directory's are adjacent. None selects everything. */
struct selection {
	char **paths;
	size_t count;
	size_t skip; /* leading bytes of each path that the walk has passed */
};

/* Removes empty and "." components in place. -EINVAL a component is "..", or too long. */
[[nodiscard]] int selection_normalize(char *path);
/* Reorders the normalized PATHS. */
struct selection selection_of(char **paths, size_t count);

/* Looks up a normalized PATH. -ENOENT, -ENOTDIR. */
[[nodiscard]] int selection_find(struct export_source *source, const char *path);
/* The same from NODE, which becomes the last one that was found. */
[[nodiscard]] int selection_descend(struct export_source *source, struct export_node *node,
				    const char *path);

/* As strcmp(3), in the order of a selection. */
int selection_order(const char *left, const char *right);
/* Whether PATH is DIRECTORY, or lies below it. */
bool selection_is_below(const char *path, const char *directory);
/* Whether PATH is selected, or leads to a selected path. None of those may lie below another. */
bool selection_touches(const struct selection *selection, const char *path);
bool selection_is_all(const struct selection *selection);
/* Unless all is selected: removes the paths below the first child, NAME, and returns them. */
struct selection selection_take(struct selection *selection, char name[static TREE_NAME_MAX + 1]);

#endif
