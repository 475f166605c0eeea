/* Computes and compares the checksums of names. */
#include "fs/pack/name_check.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/array.h"
#include "tree/hidden.h"

static uint32_t hash32_of(struct slice text)
{
	return (uint32_t)hash64_of(text.data, text.size);
}

uint32_t name_checksum(const char *name, struct slice target)
{
	return hash32_of(slice_of_text(name)) ^ hash32_of(target);
}

/* ---- The names of a tree -------------------------------------------------------------------- */

struct links {
	struct link {
		uint64_t inode;
		uint32_t name_hash;
	} * items;
	size_t count, capacity;
	int error;
};

/* Skips the placeholders of an interrupted tar. */
static bool note_link(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	struct links *links = arg;

	(void)position;
	if (!S_ISLNK(mode))
		return true;
	links->error = array_reserve((void *)&links->items, &links->capacity, links->count + 1,
				     sizeof(*links->items));
	if (links->error == 0)
		links->items[links->count++] = (struct link){inode, hash32_of(slice_of_text(name))};
	return links->error == 0;
}

static int by_inode(const void *first, const void *second)
{
	const struct link *a = first, *b = second;

	return (a->inode > b->inode) - (a->inode < b->inode);
}

static int by_value(const void *first, const void *second)
{
	const uint32_t *a = first, *b = second;

	return (*a > *b) - (*a < *b);
}

/* Reads the targets in the order in which the tree stores them. */
static int sum_links(struct tree *tree, struct links *links, struct point_names *ret)
{
	CLEANUP(buf_done) struct buf target = {.max = PATH_MAX};

	ret->checksums = calloc(links->count, sizeof(*ret->checksums));
	if (!ret->checksums)
		return -ENOMEM;
	qsort(links->items, links->count, sizeof(*links->items), by_inode);
	for (size_t i = 0; i < links->count; i++) {
		buf_clear(&target);
		const int r = tree_readlink(tree, links->items[i].inode, &target);
		if (r == -EINVAL || r == -ESTALE) /* it was removed meanwhile */
			continue;
		if (r < 0)
			return r;
		ret->checksums[ret->count++] = links->items[i].name_hash ^
					       hash32_of(buf_slice(&target));
	}
	qsort(ret->checksums, ret->count, sizeof(*ret->checksums), by_value);
	return 0;
}

int name_check_list(struct tree *tree, struct point_names *ret)
{
	struct links links = {0};

	int r = tree_list(tree, TREE_NAMES, 0, note_link, &links);
	if (r == 0)
		r = links.error;
	if (r == 0 && links.count > 0)
		r = sum_links(tree, &links, ret);
	free(links.items);
	return r;
}

/* ---- Comparing ------------------------------------------------------------------------------ */

int name_check_init(struct name_check *ret, const struct point_names *wanted)
{
	*ret = (struct name_check){.missing = wanted->count};
	const int r = point_names_copy(wanted, &ret->wanted);
	if (r < 0 || !ret->wanted.checksums)
		return r;
	ret->found = calloc(wanted->count, sizeof(*ret->found));
	return ret->found ? 0 : -ENOMEM;
}

void name_check_done(struct name_check *check)
{
	point_names_done(&check->wanted);
	free(check->found);
	*check = (struct name_check){0};
}

bool name_check_add(struct name_check *check, uint32_t checksum)
{
	const uint32_t *all = check->wanted.checksums;

	if (!all) {
		check->missing -= check->missing > 0;
		return check->wanted.count > 0;
	}
	const uint32_t *match =
		bsearch(&checksum, all, check->wanted.count, sizeof(*all), by_value);
	if (!match)
		return false;
	/* Names that share a checksum each need their own match. */
	size_t i = (size_t)(match - all);
	while (i > 0 && all[i - 1] == checksum)
		i--;
	while (check->found[i] && i + 1 < check->wanted.count && all[i + 1] == checksum)
		i++;
	check->missing -= !check->found[i];
	check->found[i] = true;
	return true;
}

int name_check_explain(const struct name_check *check, struct reterr *why)
{
	if (check->missing == 0)
		return 0;
	return reterr_set(why, -ENODATA,
			  ".protofs/data/atoms/in lacks %" PRIu64 " of its %" PRIu64
			  " names: the tool must copy all symlinks, as symlinks and unchanged",
			  check->missing, check->wanted.count);
}
