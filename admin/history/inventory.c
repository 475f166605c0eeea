/* Compares files without reading them: each change of an inode advances its change time. */
#include "admin/history/inventory.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/export/selection.h"
#include "base/array.h"
#include "base/compare.h"

enum { ENTRIES_MAX = 1 << 22 /* about 500 MiB */ };

void inventory_done(struct inventory *inventory)
{
	for (size_t i = 0; i < inventory->count; i++)
		free(inventory->entries[i].path);
	free(inventory->entries);
	*inventory = (struct inventory){0};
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

static int compare_entries(const void *a, const void *b)
{
	const struct inventory_entry *left = a, *right = b;

	return selection_order(left->path, right->path);
}

void inventory_sort(struct inventory *inventory)
{
	SORT(inventory->entries, inventory->count, compare_entries);
}

/* As in `snapshot diff`, the entries and times of a directory do not count. */
static bool is_modified(const struct inventory_entry *a, const struct inventory_entry *b)
{
	if (a->mode != b->mode || a->uid != b->uid || a->gid != b->gid)
		return true;
	return !S_ISDIR(a->mode) &&
	       (a->size != b->size || a->mtime_ns != b->mtime_ns || a->ctime_ns != b->ctime_ns ||
		(a->inode && b->inode && a->inode != b->inode));
}

static void skip_below(const struct inventory *inventory, size_t *at, const char *directory)
{
	while (*at < inventory->count &&
	       selection_is_below(inventory->entries[*at].path, directory))
		++*at;
}

static int note(struct inventory *changes, struct inventory_entry entry, char change)
{
	entry.change = change;
	return changes ? inventory_add(changes, entry, entry.path) : 1;
}

int inventory_compare(const struct inventory *from, const struct inventory *to,
		      struct inventory *changes)
{
	size_t i = 0, j = 0;
	int r = 0;

	while (r == 0 && i < from->count && j < to->count) {
		const struct inventory_entry *old = &from->entries[i], *new = &to->entries[j];
		const int order = compare_entries(old, new);
		if (order > 0) {
			r = note(changes, to->entries[j++], '+');
		} else if (order == 0 && (old->opaque || new->opaque)) {
			skip_below(from, &i, old->path);
			skip_below(to, &j, old->path);
		} else if (order < 0 || (old->mode ^ new->mode) & S_IFMT) {
			r = note(changes, from->entries[i++], '-');
		} else {
			r = is_modified(old, new) ? note(changes, *new, 'M') : 0;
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
