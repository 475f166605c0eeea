/* Serves the .gitignore of the reserved directories. */
#include "fs/posix/view_gitignore.h"

#include <errno.h>
#include <string.h>

#include "fs/posix/view_top.h"
#include "tree/tree.h"

static const char patterns[] = "*\n";

constexpr int PATTERNS_SIZE = sizeof(patterns) - 1;

/* 1, 0 or -errno. */
static int top_is_repository(struct fs_request *request)
{
	struct tree_attr attr;

	request_block(request);
	const int r = tree_lookup(fs_state(request->fs, FS_MODULE_TREE), TREE_TOP, ".git", &attr);
	return r == -ENOENT ? 0 : r < 0 ? r : 1;
}

/* 1, 0 or -errno. */
static int has_gitignore(struct fs_request *request)
{
	const uint64_t id = request->id;

	if (id == NODE_VIEWS)
		return 1;
	if (top_views_parent(request->fs) != NODE_TOP)
		return 0;
	/* Clients may create the name in space/, so it is taken there only when git needs it. */
	if (id == NODE_SPACE)
		return top_is_repository(request);
	return id == NODE_WAL || id == NODE_ATOMS || id == NODE_ROOTS;
}

int gitignore_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	if (request->id >= NODE_FIXED_MAX || request->id == NODE_TOP ||
	    strcmp(name, ".gitignore") != 0)
		return 0;
	int r = has_gitignore(request);
	if (r > 0 && (r = fs_entry_of(request, NODE_GITIGNORE, ret)) == 0)
		r = 1;
	ret->entry_timeout = FS_NEVER; /* the answer changes with .git and with the layout */
	return r;
}

static int gitignore_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_file(request->fs, &ret->attr, request->id, 0444, PATTERNS_SIZE,
		  fs_started_ns(request->fs));
	ret->attr_timeout = FS_FOREVER;
	return 0;
}

static int gitignore_open(struct fs_request *, int flags, struct opened *ret)
{
	ret->flushless = true;
	return open_changes(flags) ? -EROFS : 0;
}

static int gitignore_read(struct fs_request *, uint64_t, int, void *, size_t size, uint64_t offset,
			  struct slice *ret)
{
	const size_t from = offset < PATTERNS_SIZE ? (size_t)offset : PATTERNS_SIZE;
	const size_t left = PATTERNS_SIZE - from;

	*ret = (struct slice){.data = (const uint8_t *)patterns + from,
			      .size = size < left ? size : left};
	return 0;
}

const struct view view_gitignore = {
	.name = "the .gitignore of a view",
	.getattr = gitignore_getattr,
	.open = gitignore_open,
	.read = gitignore_read,
	.read_only = true,
};
