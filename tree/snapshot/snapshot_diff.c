/*
 * Compares two states of the tree path by path, by the rule of equality.h.
 * In a directory that both states have, only the entries on the trail are compared.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "tree/core.h"
#include "tree/equality.h"
#include "tree/failover.h"
#include "tree/snapshot/snapshot_atoms.h"
#include "tree/trail.h"

enum side { OLD, NEW, SIDES };

/* A directory that awaits comparison. Its inode is 0 on a side that lacks it. */
struct pending {
	struct pending *next;
	uint64_t inodes[SIDES];
	char *path; /* empty, or ending in '/' */
};

struct diff {
	struct tree *trees[SIDES];
	int64_t earlier_ns;          /* when the earlier state was captured */
	const struct key_set *trail; /* nullptr if it is too large */
	struct pending *stack;
	const struct pending *directory; /* being listed */
	enum side side;                  /* on this side */
	struct buf *out;
	void (*drain)(void *arg);
	path_change_fn *fn; /* if set, it gets each difference, and OUT is scratch space */
	void *arg;
	int result;
};

[[nodiscard]] static int fingerprint_of(struct tree *tree, uint64_t inode, struct fingerprint *ret)
{
	const int r = fingerprint_contents(tree, inode, &ret->contents);

	return r < 0 ? r : fingerprint_xattrs(tree, inode, &ret->xattrs);
}

/* Returns 1 if two inodes of one type differ. */
[[nodiscard]] static int is_modified(const struct diff *diff, const uint64_t inodes[SIDES])
{
	struct fingerprint prints[SIDES] = {};
	struct tree_attr attrs[SIDES] = {};
	int r = 0;

	for (int side = 0; r == 0 && side < SIDES; side++)
		r = tree_attr(diff->trees[side], inodes[side], &attrs[side]);
	const struct version_attr old = equality_attr(&attrs[OLD]),
				  new = equality_attr(&attrs[NEW]);
	if (r == 0 && equality_compare_attrs(&old, &new))
		return 1;
	if (r == 0 && equality_is_untouched(&old, &new, diff->earlier_ns))
		return 0;
	for (int side = 0; r == 0 && side < SIDES; side++)
		r = fingerprint_of(diff->trees[side], inodes[side], &prints[side]);
	if (r < 0)
		return r == -ESTALE ? 1 : r; /* deleted concurrently */
	return prints[OLD].contents != prints[NEW].contents ||
	       prints[OLD].xattrs != prints[NEW].xattrs;
}

[[nodiscard]] static int push(struct diff *diff, const uint64_t inodes[SIDES], const char *parent,
			      const char *name)
{
	struct pending *pending = malloc(sizeof(*pending));

	if (!pending || asprintf(&pending->path, "%s%s%s", parent, name, name[0] ? "/" : "") < 0) {
		free(pending);
		return -ENOMEM;
	}
	pending->inodes[OLD] = inodes[OLD];
	pending->inodes[NEW] = inodes[NEW];
	pending->next = diff->stack;
	diff->stack = pending;
	return 0;
}

/* OUT has the line of one difference. */
[[nodiscard]] static int pass_on(const struct diff *diff, const uint64_t inodes[SIDES],
				 uint32_t mode)
{
	const char *line = (const char *)diff->out->data;
	const uint64_t same[SIDES] = {inodes[NEW], inodes[NEW]};
	const struct path_change change = {.kind = line[0],
					   .path = line + 1,
					   .inode = inodes[NEW],
					   .is_known = line[0] == '+' && !S_ISDIR(mode) &&
						       is_modified(diff, same) == 0};

	const int r = diff->fn(diff->arg, &change);
	buf_clear(diff->out);
	return r;
}

[[nodiscard]] static int record(const struct diff *diff, const uint64_t inodes[SIDES],
				const char *name, uint32_t mode)
{
	const char *change = !inodes[OLD] ? "+" : !inodes[NEW] ? "-" : "M";

	int r = inodes[OLD] && inodes[NEW] ? is_modified(diff, inodes) : 1;
	if (r <= 0)
		return r;
	r = buf_printf(diff->out, "%s%s%s%s", change, diff->directory->path, name,
		       S_ISDIR(mode) ? "/" : "");
	if (r == 0)
		r = buf_append(diff->out, "", 1);
	if (r == 0 && diff->drain)
		diff->drain(diff->arg);
	return r == 0 && diff->fn ? pass_on(diff, inodes, mode) : r;
}

/* An entry that has changed its type counts as removed and added. */
static bool compare_entry(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t)
{
	struct diff *diff = arg;
	const enum side other = diff->side == OLD ? NEW : OLD;
	const uint64_t parent = diff->directory->inodes[other];
	uint64_t inodes[SIDES] = {};
	struct dir_entry entry;

	inodes[diff->side] = inode;
	int r = parent ? dirent_find(diff->trees[other]->index, nullptr, parent, name, &entry)
		       : -ENOENT;
	if (r == 0 && entry.mode == mode)
		inodes[other] = entry.inode;
	if (diff->side == NEW && inodes[OLD])
		return true; /* compared already */
	if (r == 0 || r == -ENOENT)
		r = record(diff, inodes, name, mode);
	if (r == 0 && S_ISDIR(mode))
		r = push(diff, inodes, diff->directory->path, name);
	diff->result = r;
	return r == 0;
}

[[nodiscard]] static int compare_trail(struct diff *diff, uint64_t directory)
{
	const struct key_set *trail = diff->trail;
	char name[TREE_NAME_MAX + 1];
	struct dir_entry entry;
	struct item_copy item;

	int r = tree_check_names(diff->trees[diff->side], directory);
	for (size_t i = trail_seek(trail, directory);
	     r == 0 && i < trail->count && trail->keys[i].object == directory; i++) {
		r = index_get(diff->trees[diff->side]->index, trail->keys[i], &item);
		if (r == 0 && path_entry(&(struct item){.key = trail->keys[i], .value = item.value},
					 &entry, name))
			(void)compare_entry(diff, name, entry.inode, entry.mode, 0);
		if (r == 0 || r == -ENOENT)
			r = diff->result;
	}
	return r;
}

[[nodiscard]] static int compare_side(struct diff *diff, enum side side)
{
	const uint64_t inode = diff->directory->inodes[side];

	diff->side = side;
	if (diff->trail && diff->directory->inodes[OLD] == diff->directory->inodes[NEW])
		return compare_trail(diff, inode);
	int r = inode ? tree_list(diff->trees[side], inode, 0, compare_entry, diff) : 0;
	return r < 0 && r != -ESTALE ? r : diff->result;
}

[[nodiscard]] static int walk(struct diff *diff)
{
	int r = push(diff, (const uint64_t[]){TREE_TOP, TREE_TOP}, "", "");

	if (r == 0)
		r = push(diff, (const uint64_t[]){TREE_NAMES, TREE_NAMES}, "", TREE_RECORDS_PATH);
	while (diff->stack) {
		struct pending *directory = diff->stack;
		diff->stack = directory->next;
		diff->directory = directory;
		if (r == 0)
			r = compare_side(diff, OLD);
		if (r == 0)
			r = compare_side(diff, NEW);
		free(directory->path);
		free(directory);
	}
	return r;
}

static int inode_is_modified(void *arg, uint64_t inode)
{
	return is_modified(arg, (const uint64_t[]){inode, inode});
}

[[nodiscard]] static int compare_roots(const struct diff *diff)
{
	const int change = tree_snapshot_root_change(diff->trees[OLD], diff->trees[NEW]);
	if (change <= 0)
		return change;
	const int r = buf_printf(diff->out, "%c" TREE_ROOT_PATH, change);
	return r < 0 ? r : buf_append(diff->out, "", 1);
}

[[nodiscard]] static int compare(struct diff *diff)
{
	struct key_set trail;

	int r = trail_find(diff->trees[OLD]->index, diff->trees[NEW]->index, inode_is_modified,
			   diff, &trail);
	diff->trail = r == 0 ? &trail : nullptr;
	if (r == 0 || r == -E2BIG)
		r = walk(diff);
	diff->trail = nullptr;
	free(trail.keys);
	return r;
}

int tree_changes_after(struct tree *former, uint64_t seq, path_change_fn *fn, void *arg)
{
	CLEANUP(buf_done) struct buf line = {.max = TREE_REPORT_MAX};
	struct diff diff = {.trees[NEW] = former, .out = &line, .fn = fn, .arg = arg};

	int r = tree_open_past(former, seq, &diff.trees[OLD]);
	if (r < 0)
		return r;
	/* A later checkpoint has dropped versions of the old state, and a trail would end at the gaps. */
	r = former->log->replay.seq <= seq ? compare(&diff) : walk(&diff);
	tree_free(diff.trees[OLD]);
	return r;
}

int tree_snapshot_diff(struct tree *tree, uint64_t from, uint64_t to, void (*drain)(void *arg),
		       void *arg, struct buf *ret)
{
	struct diff diff = {.trees = {tree, tree},
			    .earlier_ns = INT64_MAX,
			    .out = ret,
			    .drain = drain,
			    .arg = arg};
	struct tree_snapshot snapshots[SIDES] = {{.number = from}, {.number = to}};
	int r = 0;

	for (int side = 0; r == 0 && side < SIDES; side++) {
		struct tree_snapshot *snapshot = &snapshots[side];
		if (snapshot->number == 0)
			continue;
		r = snapshot_by_number(tree->index, snapshot->number, snapshot)
			    ? tree_snapshot_open(tree, snapshot, &diff.trees[side])
			    : -ESTALE;
		if (snapshot->time_ns < diff.earlier_ns)
			diff.earlier_ns = snapshot->time_ns;
	}
	if (r == 0)
		r = compare(&diff);
	if (r == 0)
		r = compare_roots(&diff);
	for (int side = 0; side < SIDES; side++) {
		if (diff.trees[side] == tree)
			continue;
		if (r == 0)
			r = tree_snapshot_check(tree, &snapshots[side]);
		tree_free(diff.trees[side]);
	}
	return r;
}
