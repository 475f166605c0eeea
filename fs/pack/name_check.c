/* Computes and compares the checksums of names. */
#include "fs/pack/name_check.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/text/utf8.h"

constexpr char SLASH[] = "\\x2f"; /* of a path in the list, whose separator is the slash */

static uint32_t hash32_of(struct slice text)
{
	return (uint32_t)hash64_of(text.data, text.size);
}

uint32_t name_checksum(const char *path, struct slice target)
{
	return hash32_of(slice_of_text(path)) ^ hash32_of(target);
}

/* ---- The names of a tree -------------------------------------------------------------------- */

struct links {
	struct link {
		uint64_t inode;
		size_t name; /* an offset in NAMES */
		uint32_t checksum;
	} * items;
	size_t count, capacity;
	struct buf names;
	char directory[NESTED_PATH_SIZE]; /* the path of the one that is being listed */
	int error;
};

/* Skips the placeholders of an interrupted tar. */
static bool note_link(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t)
{
	struct links *links = arg;

	if (!S_ISLNK(mode))
		return true;
	links->error = ARRAY_APPEND(links, items,
				    (struct link){.inode = inode, .name = links->names.size});
	if (links->error < 0)
		return false;
	links->error = buf_append_text(&links->names, links->directory);
	if (links->error == 0)
		links->error = buf_append(&links->names, name, strlen(name) + 1);
	return links->error == 0;
}

static int find_links(struct tree *tree, struct links *links)
{
	int r = 0;

	for (uint64_t directory = TREE_NAMES; r == 0 && directory;) {
		r = nested_path(tree, directory, "", links->directory);
		if (r >= 0)
			r = nested_list(tree, directory, 0, note_link, links);
		else if (r == -ESTALE) /* it was removed meanwhile */
			r = 0;
		if (r == 0)
			r = links->error < 0 ? links->error
					     : nested_next(tree, directory, &directory);
	}
	return r;
}

static int by_inode(const void *first, const void *second)
{
	const struct link *a = first, *b = second;

	return (a->inode > b->inode) - (a->inode < b->inode);
}

static int by_checksum(const void *first, const void *second)
{
	const struct link *a = first, *b = second;
	const int order = compare_u32(&a->checksum, &b->checksum);

	return order ? order : by_inode(a, b);
}

static const char *name_of(const struct links *links, const struct link *link)
{
	return (const char *)links->names.data + link->name;
}

/* Reads the targets in the order in which the tree stores them. */
static int sum_links(struct tree *tree, struct links *links)
{
	CLEANUP(buf_done) struct buf target = {.max = PATH_MAX};
	size_t kept = 0;

	SORT(links->items, links->count, by_inode);
	for (size_t i = 0; i < links->count; i++) {
		struct link link = links->items[i];
		buf_clear(&target);
		const int r = tree_readlink(tree, link.inode, &target);
		if (r == -EINVAL || r == -ESTALE) /* it was removed meanwhile */
			continue;
		if (r < 0)
			return r;
		link.checksum = name_checksum(name_of(links, &link), buf_slice(&target));
		links->items[kept++] = link;
	}
	links->count = kept;
	return 0;
}

static int list_path(struct buf *list, const char *path)
{
	char copy[NESTED_PATH_SIZE], *rest = copy;
	int r = 0;

	(void)snprintf(copy, sizeof(copy), "%s", path);
	while (r == 0 && rest) {
		r = utf8_append_escaped(list, strsep(&rest, "/"));
		if (r == 0)
			r = buf_append_text(list, rest ? SLASH : "/");
	}
	return r;
}

static int describe_links(struct links *links, struct point_names *ret)
{
	CLEANUP(buf_done) struct buf list = {.max = POINT_FILE_SIZE_MAX};
	int r = 0;

	ret->checksums = calloc(links->count, sizeof(*ret->checksums));
	if (!ret->checksums)
		return -ENOMEM;
	SORT(links->items, links->count, by_checksum);
	for (size_t i = 0; r == 0 && i < links->count; i++) {
		ret->checksums[ret->count++] = links->items[i].checksum;
		r = list_path(&list, name_of(links, &links->items[i]));
	}
	if (r < 0)
		return r;
	ret->list = strndup((const char *)list.data, list.size);
	return ret->list ? 0 : -ENOMEM;
}

int name_check_list(struct tree *tree, struct point_names *ret)
{
	struct links links = {.names.max = POINT_FILE_SIZE_MAX};

	int r = find_links(tree, &links);
	if (r == 0 && links.count > 0)
		r = sum_links(tree, &links);
	if (r == 0 && links.count > 0)
		r = describe_links(&links, ret);
	buf_done(&links.names);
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
	ret->first.rest = ret->wanted.list;
	ret->found = calloc(wanted->count, sizeof(*ret->found));
	return ret->found ? 0 : -ENOMEM;
}

void name_check_done(struct name_check *check)
{
	point_names_done(&check->wanted);
	free(check->found);
	*check = (struct name_check){};
}

bool name_check_add(struct name_check *check, uint32_t checksum)
{
	const uint32_t *all = check->wanted.checksums;

	if (!all) {
		check->missing -= check->missing > 0;
		return check->wanted.count > 0;
	}
	const uint32_t *match = SEARCH(&checksum, all, check->wanted.count, compare_u32);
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

/* Advances CURSOR to the next missing name, and returns the end of that, or nullptr. */
static const char *find_missing(const struct name_check *check, struct name_cursor *cursor)
{
	for (; cursor->rest && cursor->index < check->wanted.count; cursor->index++) {
		const char *end = strchr(cursor->rest, '/');
		if (end && !check->found[cursor->index])
			return end;
		cursor->rest = end ? end + 1 : nullptr;
	}
	return nullptr;
}

bool name_check_next_missing(const struct name_check *check, struct name_cursor *cursor,
			     char ret[static NAME_CHECK_TEXT_SIZE])
{
	const char *end = find_missing(check, cursor);
	size_t size = 0;

	if (!end)
		return false;
	for (const char *at = cursor->rest; at < end && size < NAME_CHECK_TEXT_SIZE - 1; size++) {
		const char *after = text_after(at, SLASH);
		ret[size] = *(after ? "/" : at);
		at = after ? after : at + 1;
	}
	ret[size] = '\0';
	*cursor = (struct name_cursor){cursor->index + 1, end + 1};
	return true;
}

int name_check_explain(struct name_check *check, struct reterr *why)
{
	char example[NAME_MAX + 16] = "", name[NAME_CHECK_TEXT_SIZE];

	if (check->missing == 0)
		return 0;
	/* An import calls this for each name, so the next search starts here. */
	(void)find_missing(check, &check->first);
	struct name_cursor cursor = check->first;
	if (name_check_next_missing(check, &cursor, name))
		(void)snprintf(example, sizeof(example), ", such as '%.*s'", NAME_MAX, name);
	return reterr_set(why, -ENODATA,
			  ".protofs/data/atoms/in lacks %" PRIu64 " of its %" PRIu64
			  " names%s: the tool must copy all symlinks, as symlinks and unchanged",
			  check->missing, check->wanted.count, example);
}
