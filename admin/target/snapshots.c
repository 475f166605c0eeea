/* Operates on snapshots: through snap/ and .ctl/ of a mount, or on the tree of an unmounted store. */
#include "admin/target/snapshots.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/array.h"
#include "base/decimal.h"
#include "base/io.h"
#include "store/store.h"
#include "tree/tree.h"

bool target_snapshot_name_is_valid(const char *name)
{
	return name[0] && strlen(name) <= TREE_NAME_MAX && !strchr(name, '/') &&
	       strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

/* Explains the result R of an operation on the snapshot NAME. */
static int explain(struct target *target, int r, const char *name, struct reterr *err)
{
	if (r == 0 || err->code != 0)
		return r;
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "there is no snapshot '%s'; `protofs snapshot list` shows them",
				  name);
	if (r == -EEXIST)
		return reterr_set(err, r, "snapshot '%s' already exists", name);
	if (r == -EMLINK)
		return reterr_set(err, r, "a store has at most %d snapshots", TREE_SNAPSHOTS_MAX);
	return target->ops->mounted ? target_mount_failed(target_mount_of(target), r, name, err)
				    : reterr_set(err, r, "%s: %s", name, strerror(-r));
}

/* ---- Changes --------------------------------------------------------------------------------- */

MUST_CHECK static int change_mounted(struct target *target, const char *name, bool create)
{
	const int top = target_mount_of(target)->top;
	char path[sizeof("snap/") + TREE_NAME_MAX];

	(void)snprintf(path, sizeof(path), "snap/%s", name);
	return (create ? mkdirat(top, path, 0755) : unlinkat(top, path, AT_REMOVEDIR)) < 0 ? -errno
											   : 0;
}

MUST_CHECK static int writable_tree(struct target *target, struct tree **ret, struct reterr *err)
{
	const int r = target_direct_tree(target, ret, err);

	return r != 0 ? r : engine_check_writable(target_direct_store(target)->engine, err);
}

MUST_CHECK static int change_direct(struct target *target, const char *name, bool create,
				    struct reterr *err)
{
	struct tree_snapshot snapshot;
	struct tree *tree;

	int r = writable_tree(target, &tree, err);
	if (r == 0)
		r = create ? tree_snapshot_make(tree, name, &snapshot)
			   : tree_snapshot_remove(tree, name);
	return r == 0 ? tree_sync(tree, TREE_TOP, NULL, err) : r;
}

MUST_CHECK static int change(struct target *target, const char *name, bool create,
			     struct reterr *err)
{
	int r = target->ops->mounted ? change_mounted(target, name, create)
				     : change_direct(target, name, create, err);
	return explain(target, r, name, err);
}

int target_snapshot_create(struct target *target, const char *name, struct reterr *err)
{
	return change(target, name, true, err);
}

int target_snapshot_delete(struct target *target, const char *name, struct reterr *err)
{
	return change(target, name, false, err);
}

int target_snapshot_rollback(struct target *target, const char *name, const char *save_as,
			     struct reterr *err)
{
	struct tree_snapshot snapshot;
	struct tree *tree;

	if (target->ops->mounted)
		return reterr_set(
			err, -EBUSY,
			"it is mounted: unmount it, and name the store. In a cluster, or to stay mounted, copy the files from '%.200s/snap'",
			target_mount_of(target)->views_path);
	int r = writable_tree(target, &tree, err);
	if (r == 0)
		r = tree_snapshot_find(tree, name, &snapshot);
	if (r == 0 && save_as)
		r = target_snapshot_create(target, save_as, err);
	if (r == -ENOSPC)
		return reterr_set(
			err, r,
			"the disk is too full to save the present state; --discard omits that");
	if (r == 0)
		r = tree_rollback(tree, &snapshot);
	return explain(target, r, name, err);
}

/* ---- Queries --------------------------------------------------------------------------------- */

/* Reads the NUL-terminated records of the file PATH of a mount. */
MUST_CHECK static int ask_daemon(struct target *target, const char *path, struct buf *ret,
				 struct reterr *err)
{
	int r = io_read_file(target_mount_of(target)->top, path, ret);

	if (r == -ENOENT)
		return reterr_set(err, r, "its daemon is an older version: mount the store again");
	if (r == -ESTALE)
		return reterr_set(
			err, r,
			"a snapshot was deleted, or the member changed its role: try again");
	if (r == 0 && ret->size > 0 && ret->data[ret->size - 1] != '\0')
		r = -EPROTO;
	return r < 0 ? target_mount_failed(target_mount_of(target), r, path, err) : 0;
}

/* Returns the record at *AT and advances AT, or NULL at the end. */
static const char *next_record(const struct buf *records, size_t *at)
{
	if (*at >= records->size)
		return NULL;
	const char *record = (const char *)records->data + *at;
	*at += strlen(record) + 1;
	return record;
}

static bool take_field(const char **text, uint64_t *ret)
{
	return decimal_take(text, ret) == 0 && *(*text)++ == ' ';
}

/* The sizes take a scan of all metadata. A daemon before 0.5.0 cannot omit them. */
MUST_CHECK static int read_list(struct target *target, bool with_sizes, struct buf *ret,
				struct reterr *err)
{
	struct tree *tree;

	if (target->ops->mounted) {
		if (!with_sizes &&
		    ask_daemon(target, ".ctl/snapshot-names", ret, &(struct reterr){0}) == 0)
			return 0;
		buf_clear(ret);
		return ask_daemon(target, ".ctl/snapshot-list", ret, err);
	}
	int r = target_direct_tree(target, &tree, err);
	if (r != 0)
		return r;
	return with_sizes ? tree_snapshot_list(tree, ret) : tree_snapshot_names(tree, ret);
}

MUST_CHECK static int list(struct target *target, bool with_sizes, target_snapshot_fn *fn,
			   void *arg, struct reterr *err)
{
	CLEANUP(buf_done) struct buf records = {.max = TREE_REPORT_MAX};
	struct target_snapshot snapshot;
	const char *text;
	uint64_t scheduled;

	int r = read_list(target, with_sizes, &records, err);
	for (size_t at = 0; r == 0 && (text = next_record(&records, &at));) {
		if (!take_field(&text, &snapshot.number) || !take_field(&text, &snapshot.time_ns) ||
		    !take_field(&text, &snapshot.exclusive) || !take_field(&text, &scheduled))
			return reterr_set(err, -EPROTO, "the daemon's list is malformed");
		snapshot.name = text;
		snapshot.scheduled = scheduled != 0;
		fn(arg, &snapshot);
	}
	return r;
}

int target_snapshot_list(struct target *target, target_snapshot_fn *fn, void *arg,
			 struct reterr *err)
{
	return list(target, true, fn, arg, err);
}

struct pair {
	const char *from, *to;
	uint64_t from_number, to_number;
};

static void resolve(void *arg, const struct target_snapshot *snapshot)
{
	struct pair *pair = arg;

	if (strcmp(snapshot->name, pair->from) == 0)
		pair->from_number = snapshot->number;
	if (pair->to && strcmp(snapshot->name, pair->to) == 0)
		pair->to_number = snapshot->number;
}

MUST_CHECK static int read_diff(struct target *target, struct pair *pair, struct buf *ret,
				struct reterr *err)
{
	char path[TARGET_MOUNT_NAME_SIZE];
	struct tree *tree;

	int r = list(target, false, resolve, pair, err);
	if (r < 0)
		return r;
	if (pair->from_number == 0 || (pair->to && pair->to_number == 0))
		return explain(target, -ENOENT, pair->from_number ? pair->to : pair->from, err);
	if (!target->ops->mounted) {
		r = target_direct_tree(target, &tree, err);
		return r == 0 ? tree_snapshot_diff(tree, pair->from_number, pair->to_number, NULL,
						   NULL, ret)
			      : r;
	}
	(void)snprintf(path, sizeof(path), ".ctl/snapshot-diff-%" PRIu64 "-%" PRIu64,
		       pair->from_number, pair->to_number);
	return ask_daemon(target, path, ret, err);
}

/* By path; the removal of a path precedes its addition. */
static int compare_changes(const void *a, const void *b)
{
	const char *left = *(const char *const *)a, *right = *(const char *const *)b;
	const int order = strcmp(left + 1, right + 1);

	return order != 0 ? order : right[0] - left[0];
}

int target_snapshot_diff(struct target *target, const char *from, const char *to,
			 target_change_fn *fn, void *arg, struct reterr *err)
{
	CLEANUP(buf_done) struct buf records = {.max = TREE_REPORT_MAX};
	const char **changes = NULL, *text;
	size_t count = 0, capacity = 0;

	int r = read_diff(target, &(struct pair){.from = from, .to = to}, &records, err);
	for (size_t at = 0; r == 0 && (text = next_record(&records, &at));) {
		r = text[0] ? array_reserve(&changes, &capacity, count + 1, sizeof(*changes))
			    : -EPROTO;
		if (r == 0)
			changes[count++] = text;
	}
	if (r == 0 && count > 0)
		qsort(changes, count, sizeof(*changes), compare_changes);
	for (size_t i = 0; r == 0 && i < count; i++)
		fn(arg, changes[i][0], changes[i] + 1);
	free(changes);
	return r;
}
