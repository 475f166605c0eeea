/* The pass "entries": validates each directory entry, and counts the references to each inode. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "base/compare.h"
#include "tree/check/passes.h"
#include "tree/records/nested.h"

struct entry_scan {
	struct check *check;
	struct check_inode *directory;
};

/* A lookup misses an entry that is stored under the wrong hash or shadowed by a duplicate. */
[[nodiscard]] static int check_name(const struct entry_scan *scan, const char *name,
				    uint64_t position)
{
	const uint64_t directory = scan->directory->number;
	struct dir_entry found;

	if (!name[0] || strchr(name, '/') || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		check_report(scan->check, directory, "has an entry with the invalid name '%s'",
			     name);
	int r = dirent_find(scan->check->tree->index, nullptr, directory, name, &found);
	if (r < 0 && r != -ENOENT)
		return r;
	/* A listing position is the hash of the entry plus one. */
	if (r < 0 || found.hash + 1 != position)
		check_report(scan->check, directory,
			     "lists an entry '%s' that a lookup does not reach", name);
	return 0;
}

/* Garbage collection finds the directories of records by their numbers. */
[[nodiscard]] static int check_nested(const struct entry_scan *scan, uint64_t number,
				      const char *name)
{
	char stored[NESTED_PATH_SIZE] = "", wanted[NESTED_PATH_SIZE] = "";
	struct tree *tree = scan->check->tree;

	if (tree_is_nested(number) != tree_holds_names(scan->directory->number)) {
		check_report(scan->check, number,
			     "is a directory with a number of the wrong range");
		return 0;
	}
	if (!tree_is_nested(number))
		return 0;
	int r = nested_path(tree, scan->directory->number, name, wanted);
	if (r >= 0)
		r = nested_path(tree, number, "", stored);
	if (r < 0 && r != -ESTALE && r != -ENAMETOOLONG)
		return r;
	const char *rest = text_after(stored, wanted);
	if (!rest || strcmp(rest, "/") != 0)
		check_report(scan->check, number, "is a directory of records without its path");
	return 0;
}

[[nodiscard]] static int add_subdirectory(const struct entry_scan *scan, struct check_inode *child)
{
	struct inode inode;

	scan->directory->subdirectories++;
	if (child->parent != 0 || tree_is_root(child->number)) {
		check_report(scan->check, child->number,
			     "is a directory with a hard link in inode %" PRIu64,
			     scan->directory->number);
		return 0;
	}
	child->parent = scan->directory->number;
	int r = index_inode(scan->check->tree->index, child->number, &inode);
	if (r == 0 && inode.parent != child->parent)
		check_report(scan->check, child->number,
			     "records the parent %" PRIu64 ", but its entry is in inode %" PRIu64,
			     inode.parent, child->parent);
	return r;
}

static bool visit_entry(void *arg, const char *name, uint64_t inode, uint32_t mode,
			uint64_t position)
{
	const struct entry_scan *scan = arg;
	struct check *check = scan->check;
	struct check_inode *child = check_find(check, inode);

	check->error = check_name(scan, name, position);
	if (check->error < 0)
		return false;
	if (!child) {
		check_report(check, scan->directory->number,
			     "has a dangling entry '%s': inode %" PRIu64 " does not exist", name,
			     inode);
		return true;
	}
	child->entries++;
	if (child->type != 0 && child->type != mode)
		check_report(check, inode, "differs in type from its entry '%s'", name);
	if (child->type == S_IFDIR)
		check->error = add_subdirectory(scan, child);
	if (check->error == 0 && child->type == S_IFDIR)
		check->error = check_nested(scan, inode, name);
	return check->error == 0;
}

int check_entries(struct check *check)
{
	int r = 0;

	for (size_t i = 0; r == 0 && check->error == 0 && i < check->inode_count; i++) {
		struct entry_scan scan = {.check = check, .directory = &check->inodes[i]};

		/* Entries left in an unlinked directory lead nowhere, so their inodes become orphans. */
		if (scan.directory->type == S_IFDIR && scan.directory->links > 0)
			r = tree_list(check->tree, scan.directory->number, 0, visit_entry, &scan);
	}
	return r;
}
