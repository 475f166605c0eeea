/*
 * Copies the files that return into a staging directory: from a snapshot as `branch` does, sharing their
 * data, or from the bucket as `export` does. A failure here changes nothing.
 */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/export/export.h"
#include "admin/export/selection.h"
#include "admin/history/revert_internal.h"
#include "admin/history/revert_space.h"
#include "admin/target/mount.h"
#include "base/array.h"
#include "base/fd.h"
#include "process/log.h"

struct copying {
	const struct revert *revert;
	const struct revert_copy *copy;
};

const char *revert_copy_path(const struct revert_copy *copy, const char *path,
			     char ret[static PATH_MAX])
{
	const char *rest = path + strlen(copy->base);

	if (snprintf(ret, PATH_MAX, "%s%s%s", copy->name, *rest && *rest != '/' ? "/" : "", rest) >=
	    PATH_MAX)
		(void)snprintf(ret, PATH_MAX, "%s/%0*d", copy->name, NAME_MAX + 1, 0); /* fails */
	return ret;
}

static int compare_to_path(const void *change, const void *path)
{
	return selection_order(((const struct revert_change *)change)->path, path);
}

/* Whether BELOW, a path from the base, returns or leads to one that does. */
static bool is_wanted(const void *arg, const char *below)
{
	const struct copying *copying = arg;
	const struct revert_changes *changes = &copying->revert->changes;
	const char *base = copying->copy->base;
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s%s%s", base, *base ? "/" : "", below) >= PATH_MAX)
		return false;
	for (size_t i = array_lower_bound(changes->items, changes->count, sizeof(*changes->items),
					  path, compare_to_path);
	     i < changes->count && selection_is_below(changes->items[i].path, path); i++)
		if (changes->items[i].then && inventory_is_within(changes->items[i].path, base))
			return true;
	return false;
}

[[nodiscard]] static int copy_from_snapshot(const struct copying *copying,
					    const struct stage *stage, const atomic_int *stop)
{
	const struct revert *revert = copying->revert;
	const char *base = copying->copy->base;
	struct copy_tree_result result = {};
	char failed[2 * PATH_MAX];

	CLEANUP(fd_close) int top = moment_open_top(revert->subject, &revert->past);
	if (top < 0)
		return top;
	CLEANUP(revert_place_done) struct revert_place from = revert_place_of(top, base);
	if (from.directory < 0)
		return from.directory;
	const struct copy_tree_options options = {.name = from.name,
						  .omits = stage_is_name,
						  .selects = is_wanted,
						  .arg = copying,
						  .stop = stop};
	const int r = copy_tree(from.directory, stage->fd, copying->copy->name, &options, &result);
	(void)snprintf(failed, sizeof(failed), "%s%s", base,
		       result.failed + (!*base && *result.failed));
	return r == -ESTALE ? r : revert_failed(revert, r, failed);
}

[[nodiscard]] static int copy_from_bucket(const struct copying *copying, const struct stage *stage)
{
	const struct revert *revert = copying->revert;
	CLEANUP(export_source_close) struct export_source source = {};
	struct export_result result;
	struct export_node base;
	char directory[TARGET_MOUNT_NAME_SIZE];
	const struct export_options options = {.source = copying->copy->base,
					       .base = &base,
					       .base_name = copying->copy->name,
					       .selects = is_wanted,
					       .arg = copying,
					       .directory = directory};

	(void)snprintf(directory, sizeof(directory), "/proc/self/fd/%d", stage->fd);
	int r = moment_open_point(revert->subject, revert->past.time_ns, &source, revert->err);
	if (r == 0)
		r = moment_find_node(&source, copying->copy->base, &base);
	if (r == 0)
		r = export_run(&source, &options, &result, revert->err);
	if (r == 0 && (result.failed || source.damaged))
		return reterr_set(revert->err, -EIO,
				  "the copy from the bucket is incomplete, so nothing was changed");
	return r;
}

/* Sets the time of a copy. The group of a file that cannot keep its own gets no more access than other users have. */
[[nodiscard]] static int adjust(const struct revert *revert, const struct stage *stage,
				const struct revert_copy *copy, const struct revert_change *change)
{
	const struct inventory_entry *then = change->then;
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT}, revert_time_of(revert, change)};
	const bool touches = !S_ISDIR(then->attr.mode) &&
			     (revert->options.touch || change->time != REVERT_TIME_PAST);
	const bool is_foreign = geteuid() != 0 && then->attr.gid != getegid() &&
				!S_ISLNK(then->attr.mode) && !inventory_is_record(then->path);
	char path[PATH_MAX];
	struct stat st;

	if (!touches && !is_foreign)
		return 0;
	(void)revert_copy_path(copy, then->path, path);
	if (fstatat(stage->fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
	    (touches && utimensat(stage->fd, path, times, AT_SYMLINK_NOFOLLOW) < 0))
		return -errno;
	const mode_t denied = S_IRWXG & ~((st.st_mode & S_IRWXO) << 3);
	return is_foreign && st.st_gid != then->attr.gid &&
			       fchmodat(stage->fd, path, st.st_mode & ~denied, 0) < 0
		       ? -errno
		       : 0;
}

int revert_copy(const struct revert *revert, const struct stage *stage,
		const struct revert_copy *copy, const atomic_int *stop)
{
	const struct copying copying = {revert, copy};

	int r = revert->past.source == MOMENT_SNAPSHOT ? copy_from_snapshot(&copying, stage, stop)
						       : copy_from_bucket(&copying, stage);
	for (size_t i = 0; r == 0 && i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (change->then && inventory_is_within(change->path, copy->base))
			r = revert_failed(revert, adjust(revert, stage, copy, change),
					  change->path);
	}
	/* The fsync fails if a failover may have lost a part of the copy. */
	return r == 0 && ((revert->options.to && syncfs(stage->fd) < 0) || fsync(stage->fd) < 0)
		       ? -errno
		       : r;
}

void revert_remove_stage(const struct stage *stage)
{
	const int r = stage_remove(stage);

	if (r < 0)
		log_warning("cannot remove the temporary directory '%s': %s", stage->name,
			    strerror(-r));
}

/* ---- The option TO --------------------------------------------------------------------------- */

/* Returns the copy for the change AT, or false if that is part of an earlier copy. */
static bool copy_of(const struct revert *revert, size_t at, struct revert_copy *ret)
{
	(void)snprintf(ret->name, sizeof(ret->name), "%zu", at);
	(void)snprintf(ret->base, sizeof(ret->base), "%s", revert->changes.items[at].path);
	return !revert->changes.items[at].in_parent;
}

[[nodiscard]] static int copy_and_publish(struct revert *revert, const struct stage *stage,
					  const atomic_int *stop)
{
	char dest[SUBJECT_SHOWN_SIZE];
	struct revert_copy copy;

	int r = stage_reset(stage);
	for (size_t i = 0; r == 0 && i < revert->changes.count; i++)
		if (copy_of(revert, i, &copy))
			r = revert_copy(revert, stage, &copy, stop);
	if (r == 0 && atomic_load(stop))
		r = -EINTR;
	for (size_t i = 0; r == 0 && i < revert->changes.count; i++) {
		if (!copy_of(revert, i, &copy))
			continue;
		(void)revert_show(revert, copy.base, dest);
		r = stage_publish(stage->fd, copy.name, stage->parent, basename(dest),
				  RENAME_NOREPLACE);
		r = revert_failed(revert, r, copy.base);
	}
	return r;
}

/* All copies go into one directory. */
int revert_copy_out(struct revert *revert, const atomic_int *stop)
{
	const char *first = revert->changes.items[0].path;
	char directory[SUBJECT_SHOWN_SIZE], dest[SUBJECT_SHOWN_SIZE];

	(void)revert_show(revert, first, directory);
	(void)revert_show(revert, first, dest);
	struct stage stage = {
		.parent = open(dirname(directory), O_RDONLY | O_DIRECTORY | O_CLOEXEC), .fd = -1};
	int r = stage.parent < 0 ? -errno : revert_space_check(revert, stage.parent);
	if (r == 0)
		r = stage_lock(&stage, basename(dest), revert->err);
	if (r == 0) {
		r = copy_and_publish(revert, &stage, stop);
		revert_remove_stage(&stage);
	}
	if (r == 0 && fsync(stage.parent) < 0)
		r = -errno;
	stage_close(&stage);
	fd_close(&stage.parent);
	return r == -ESTALE ? r : revert_failed(revert, r, first);
}
