/*
 * Makes visible the files in segments that are restored through wal/in/. Segments arrive in any
 * order, so the restored tree is reopened after each one.
 *
 * A store without files of its own switches to the restored tree. Any other store keeps its tree,
 * and copies into space/ the auxiliary files that the new segment has changed.
 */
#include <errno.h>
#include <string.h>

#include "fs/core/core.h"
#include "fs/posix/view_top.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"
#include "tree/hidden.h"

/* Opens the tree of the restored segments. RET is NULL while required segments are missing. */
MUST_CHECK static int open_restored(struct space *space, struct tree **ret, struct reterr *err)
{
	*ret = NULL;
	int r = tree_open_restored(space_tree(space), ret);
	if (r == 0 && !tree_is_damaged(*ret))
		r = space_import_restored(space, *ret, err);
	if (*ret && (r < 0 || tree_is_damaged(*ret))) {
		(void)!tree_close(*ret, NULL); /* nothing was written to it */
		*ret = NULL;
	}
	return r;
}

/* ---- Into a store that has files ------------------------------------------------------------ */

struct restored_file {
	struct tree *tree;
	struct tree_attr attr;
};

/* Looks NAME up in space/ of TREE, which can be NULL. Returns 1, 0 if it is absent, or -errno. */
static int find_file(struct tree *tree, const char *name, struct restored_file *ret)
{
	ret->tree = tree;
	int r = tree ? tree_lookup(tree, TREE_SPACE, name, &ret->attr) : -ENOENT;
	return r == 0 || r == -ENOENT ? r == 0 : r;
}

static int read_file(void *arg, void *data, size_t size, uint64_t offset, size_t *ret)
{
	const struct restored_file *file = arg;
	return tree_read(file->tree, file->attr.inode, data, size, offset, ret);
}

/* Whether both trees have the same file NAME: 1, 0 or -errno. */
static int are_equal(struct tree *first, struct tree *second, const char *name)
{
	struct restored_file a, b;
	uint8_t bytes[2][16 << 10];
	size_t sizes[2];

	int r = find_file(first, name, &a);
	if (r > 0)
		r = find_file(second, name, &b);
	if (r <= 0)
		return r;
	if (a.attr.size != b.attr.size || a.attr.mode != b.attr.mode ||
	    a.attr.mtime_ns != b.attr.mtime_ns)
		return 0;
	for (uint64_t at = 0; at < a.attr.size; at += sizeof(bytes[0])) {
		r = read_file(&a, bytes[0], sizeof(bytes[0]), at, &sizes[0]);
		if (r == 0)
			r = read_file(&b, bytes[1], sizeof(bytes[1]), at, &sizes[1]);
		if (r < 0 || memcmp(bytes[0], bytes[1], sizes[0]) != 0)
			return r;
	}
	return 1;
}

struct merging {
	struct fs_request *request;
	struct tree *before, *after; /* without and with the new segment; BEFORE can be NULL */
	int result;
};

static bool copy_if_changed(void *arg, const char *name, uint64_t inode, uint32_t mode,
			    uint64_t position)
{
	struct merging *merging = arg;
	struct restored_file now = {.tree = merging->after};

	(void)mode;
	(void)position;
	int r = are_equal(merging->before, merging->after, name);
	if (r == 0)
		r = tree_attr(now.tree, inode, &now.attr);
	if (r == 0)
		r = space_file_put(merging->request, name, &now.attr, read_file, &now);
	merging->result = r < 0 ? r : 0;
	return r >= 0;
}

/* Removes a file only if an earlier segment restored it, and no client has modified it since. */
static bool remove_if_gone(void *arg, const char *name, uint64_t inode, uint32_t mode,
			   uint64_t position)
{
	struct merging *merging = arg;
	struct restored_file now;

	(void)inode;
	(void)mode;
	(void)position;
	int r = find_file(merging->after, name, &now);
	if (r > 0)
		return true;
	if (r == 0)
		r = are_equal(merging->before, space_tree(space_of(merging->request)), name);
	merging->result = r > 0 ? space_file_unlink(merging->request, name) : r;
	return merging->result == 0;
}

MUST_CHECK static int merge(struct fs_request *request, struct tree *before, struct tree *after)
{
	struct merging merging = {.request = request, .before = before, .after = after};

	int r = tree_list(after, TREE_SPACE, 0, copy_if_changed, &merging);
	if (r == 0 && merging.result == 0 && before)
		r = tree_list(before, TREE_SPACE, 0, remove_if_gone, &merging);
	if (r == 0)
		r = merging.result;
	return r < 0 ? r : space_commit_files(request);
}

static void report_hidden_files(struct fs_request *request, struct tree *restored)
{
	struct reterr event;
	const bool has_files = tree_has_entries(restored, TREE_TOP) > 0;

	if (!has_files && tree_has_entries(restored, TREE_NAMES) <= 0)
		return;
	(void)reterr_set(&event, -EEXIST,
			 "the segments that were copied in hold %s, which are not "
			 "shown: this store has files of its own. Restore them into a new store "
			 "with `protofs restore`",
			 has_files ? "ordinary files" : "names of atoms");
	fs_report(request->fs, &event);
}

/* ---- Importing a segment --------------------------------------------------------------------- */

/* Logs the auxiliary files imported from version 0.1.0, so that no restored tree replaces them. */
MUST_CHECK static int log_adopted(struct fs_request *request)
{
	struct tree *tree = space_tree(space_of(request));
	struct engine_segment *segment;
	struct engine_segment_info info = {.number = 0};

	while (!tree_has_own_log(tree) &&
	       (segment = engine_segment_next(request->engine, info.number))) {
		engine_segment_info(request->engine, segment, &info);
		if (info.class != ENGINE_CLASS_META)
			continue;
		int r = space_import_check(request);
		if (r == 0)
			r = tree_log_adopted(tree);
		space_note_change(request);
		return r < 0 ? r : space_commit_files(request);
	}
	return 0;
}

MUST_CHECK static int show(struct fs_request *request, struct tree *before)
{
	struct space *space = space_of(request);
	struct tree *after;

	int r = open_restored(space, &after, &request->err);
	if (!after)
		return r;
	if (tree_replace(space_tree(space), after) == 0) {
		atomic_store(&request->fs->tree_replaced, true);
		view_tree_reconcile(request->fs, space_tree(space));
		r = top_check_layout(space_tree(space), top_layout(request->fs), &request->err);
	} else {
		report_hidden_files(request, after);
		r = merge(request, before, after);
	}
	(void)!tree_close(after, NULL);
	return r;
}

int space_restore(struct fs_request *request, const struct uuid *uuid, struct engine_stage *stage,
		  uint8_t first_format)
{
	struct space *space = space_of(request);
	struct tree *before = NULL;
	struct reterr why;

	if (first_format < ENGINE_FORMAT_OURS_MIN)
		return engine_import(request->engine, uuid, stage, &request->err);
	mutex_lock(&space->importing);
	int r = log_adopted(request);
	if (r == 0 && tree_has_own_log(space_tree(space)))
		r = open_restored(space, &before, &request->err);
	if (r == 0)
		r = engine_import(request->engine, uuid, stage, &request->err);
	int shown = r < 0 ? 0 : show(request, before);
	mutex_unlock(&space->importing);
	(void)!tree_close(before, NULL);
	/* The segment is restored even if its files cannot be shown. */
	if (shown < 0) {
		(void)reterr_set(&why, shown, "the files of a restored segment cannot be shown: %s",
				 request->err.code ? request->err.text : strerror(-shown));
		request->err = (struct reterr){0};
		fs_report(request->fs, &why);
	}
	return r;
}
