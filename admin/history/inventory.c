/* Sorted lists of paths, and their merge. */
#include "admin/history/inventory.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/export/selection.h"
#include "base/array.h"
#include "base/compare.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int ENTRIES_MAX = 1 << 22 /* about 600 MiB */;

void inventory_done(struct inventory *inventory)
{
	for (size_t i = 0; i < inventory->count; i++)
		free(inventory->entries[i].path);
	free(inventory->entries);
	*inventory = (struct inventory){};
}

int inventory_add(struct inventory *inventory, struct inventory_entry entry, const char *path)
{
	if (inventory->count == ENTRIES_MAX)
		return -E2BIG;
	if (array_reserve(&inventory->entries, &inventory->capacity, inventory->count + 1,
			  sizeof(entry)) < 0)
		return -ENOMEM;
	entry.path = strdup(path);
	if (!entry.path)
		return -ENOMEM;
	inventory->entries[inventory->count++] = entry;
	return 0;
}

int inventory_add_all(struct inventory *inventory, const struct inventory *more)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < more->count; i++)
		r = inventory_add(inventory, more->entries[i], more->entries[i].path);
	return r;
}

static int compare_to_path(const void *path, const void *entry)
{
	return selection_order(path, ((const struct inventory_entry *)entry)->path);
}

static int compare_entries(const void *a, const void *b)
{
	return compare_to_path(((const struct inventory_entry *)a)->path, b);
}

/* The removal of a path precedes its addition. */
static int compare_for_sorting(const void *a, const void *b)
{
	const struct inventory_entry *left = a, *right = b;
	const int order = compare_entries(left, right);

	return order ? order : right->change - left->change;
}

void inventory_sort(struct inventory *inventory)
{
	SORT(inventory->entries, inventory->count, compare_for_sorting);
}

struct inventory_entry *inventory_find(const struct inventory *inventory, const char *path)
{
	return SEARCH(path, inventory->entries, inventory->count, compare_to_path);
}

bool inventory_is_record(const char *path)
{
	return selection_is_below(path, TREE_RECORDS_PATH);
}

bool inventory_is_within(const char *path, const char *directory)
{
	return *directory ? selection_is_below(path, directory) : !inventory_is_record(path);
}

size_t inventory_parent_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

static void skip_below(const struct inventory *inventory, size_t *at, const char *directory)
{
	while (*at < inventory->count &&
	       (!*directory || selection_is_below(inventory->entries[*at].path, directory)))
		++*at;
}

static int note(struct inventory *changes, struct inventory_entry entry, char change)
{
	entry.change = change;
	return changes ? inventory_add(changes, entry, entry.path) : 1;
}

int inventory_compare(const struct inventory *from, const struct inventory *to,
		      inventory_differ_fn *differ, void *arg, struct inventory *changes)
{
	size_t i = 0, j = 0;
	int r = 0;

	while (r == 0 && i < from->count && j < to->count) {
		struct inventory_entry *old = &from->entries[i], *new = &to->entries[j];
		const int order = compare_entries(old, new);
		if (order > 0) {
			r = note(changes, to->entries[j++], '+');
		} else if (order == 0 && (old->cover || new->cover)) {
			skip_below(from, &i, old->path);
			skip_below(to, &j, old->path);
		} else if (order < 0 || (old->attr.mode ^ new->attr.mode) & S_IFMT) {
			r = note(changes, from->entries[i++], '-');
		} else {
			r = differ(arg, old, new);
			r = r > 0 ? note(changes, *new, 'M') : r;
			i++;
			j++;
		}
	}
	while (r == 0 && i < from->count)
		r = note(changes, from->entries[i++], '-');
	while (r == 0 && j < to->count)
		r = note(changes, to->entries[j++], '+');
	return r == 0 && changes ? changes->count > 0 : r;
}
