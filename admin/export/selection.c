/* Turns a list of paths into a walk that visits each directory once. */
#include "admin/export/selection.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"

/* Copies the first component of PATH, and returns the rest. */
static const char *take_name(const char *path, char name[static TREE_NAME_MAX + 1])
{
	const size_t size = strcspn(path, "/");

	(void)snprintf(name, TREE_NAME_MAX + 1, "%.*s", (int)size, path);
	return path + size + (path[size] == '/');
}

int selection_normalize(char *path)
{
	char name[TREE_NAME_MAX + 1], *end = path;

	for (const char *rest = path; *rest;) {
		const size_t size = strcspn(rest, "/");
		rest = take_name(rest, name);
		if (size > TREE_NAME_MAX || strcmp(name, "..") == 0)
			return -EINVAL;
		if (size == 0 || strcmp(name, ".") == 0)
			continue;
		if (end > path)
			*end++ = '/';
		end = mempcpy(end, name, size);
	}
	*end = '\0';
	return 0;
}

/* A slash sorts right after the end of a path. */
static int rank(char byte)
{
	return byte == '/' ? 1 : 2 * (unsigned char)byte;
}

int selection_order(const char *left, const char *right)
{
	while (*left && *left == *right) {
		left++;
		right++;
	}
	return rank(*left) - rank(*right);
}

bool selection_is_below(const char *path, const char *directory)
{
	const size_t length = strlen(directory);

	return strncmp(path, directory, length) == 0 && (!path[length] || path[length] == '/');
}

static int compare_paths(const void *a, const void *b)
{
	return selection_order(*(char *const *)a, *(char *const *)b);
}

/* Equal if one path lies below the other. */
static int compare_branches(const void *key, const void *item)
{
	const char *path = key, *selected = *(char *const *)item;

	return selection_is_below(path, selected) || selection_is_below(selected, path)
		       ? 0
		       : selection_order(path, selected);
}

bool selection_touches(const struct selection *selection, const char *path)
{
	return selection_is_all(selection) ||
	       bsearch(path, (const void *)selection->paths, selection->count,
		       sizeof(*selection->paths), compare_branches);
}

struct selection selection_of(char **paths, size_t count)
{
	SORT(paths, count, compare_paths);
	return (struct selection){.paths = paths, .count = count};
}

int selection_find(struct export_source *source, const char *path)
{
	return selection_descend(source, &EXPORT_NODE_TOP, path);
}

int selection_descend(struct export_source *source, struct export_node *node, const char *path)
{
	char name[TREE_NAME_MAX + 1];
	int r = 0;

	while (r == 0 && *path) {
		path = take_name(path, name);
		r = export_node_lookup(source, *node, name, node);
	}
	return r;
}

bool selection_is_all(const struct selection *selection)
{
	return selection->count == 0 || selection->paths[0][selection->skip] == '\0';
}

struct selection selection_take(struct selection *selection, char name[static TREE_NAME_MAX + 1])
{
	const char *first = selection->paths[0], *rest = take_name(first + selection->skip, name);
	struct selection below = {.paths = selection->paths, .skip = (size_t)(rest - first)};
	char other[TREE_NAME_MAX + 1];

	for (; below.count < selection->count; below.count++) {
		(void)take_name(selection->paths[below.count] + selection->skip, other);
		if (strcmp(name, other) != 0)
			break;
	}
	selection->paths += below.count;
	selection->count -= below.count;
	return below;
}
