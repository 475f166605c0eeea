/*
 * The steps of a revert in place:
 *
 * 1. Copy the files that return into a staging directory, with an empty copy of each modified directory.
 * 2. Look for writers once more, and take a snapshot for the undo. Up to here, nothing has changed.
 * 3. Narrow the modified directories to the access that both states grant.
 * 4. Rewrite the files that other links share, and link their missing names in the staging directory.
 * 5. Remove what the past lacks, from the bottom up.
 * 6. Rename the copies into place.
 * 7. Give the modified directories their old attributes, from the bottom up.
 *
 * Unchanged files are not touched. Directories of records cannot be renamed, so records come and go
 * one by one. For root and the mount's owner, one call brings many of them back from a snapshot.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/branch/mount_path.h"
#include "admin/history/revert_internal.h"
#include "admin/history/revert_space.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int SAVE_TRIES_MAX = 100;
constexpr int STAGE_KEY_SIZE = PATH_MAX + 16;

struct job {
	struct revert *revert;
	const struct revert_changes *changes;
	const atomic_int *stop;

	int top;               /* of the mount, O_PATH */
	int by_name;           /* atoms/by-name, O_PATH, if a record changes */
	struct records *batch; /* the same, unless this user may not list it */
	char directory[PATH_MAX];
	struct stage stage; /* in DIRECTORY. Its FD is -1 if there is none */
	struct revert_copy files, records;
};

typedef int change_fn(const struct job *job, const struct revert_change *change);

enum order { TOP_DOWN, BOTTOM_UP };

[[nodiscard]] static int each_change(const struct job *job, enum order order, change_fn *fn)
{
	const size_t count = job->changes->count;
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		const struct revert_change *change =
			&job->changes->items[order == TOP_DOWN ? i : count - 1 - i];
		r = revert_failed(job->revert, fn(job, change), change->path);
	}
	return r;
}

static struct revert_place staged_place(const struct job *job, const char *path)
{
	const struct revert_copy *copy = inventory_is_record(path) ? &job->records : &job->files;
	char staged[PATH_MAX];

	if (!*copy->name)
		return (struct revert_place){.directory = -ENOENT};
	return revert_place_to_change(job->stage.fd, revert_copy_path(copy, path, staged));
}

static struct revert_place present_place(const struct job *job, const char *path)
{
	if (!inventory_is_record(path))
		return revert_place_to_change(job->top, path);
	return revert_place_to_change(job->by_name, path + sizeof(TREE_RECORDS_PATH));
}

/* ---- Step 1 ---------------------------------------------------------------------------------- */

/* Shortens COMMON, which is unset if FIRST, to the path that it shares with the first LENGTH bytes of PATH. */
static void share(char common[static PATH_MAX], bool first, const char *path, size_t length)
{
	char other[PATH_MAX];

	(void)snprintf(first ? common : other, PATH_MAX, "%.*s", (int)length, path);
	while (!first && !inventory_is_within(other, common) && *common)
		common[inventory_parent_length(common)] = '\0';
}

static void name_copies(struct job *job)
{
	for (size_t i = 0; i < job->changes->count; i++) {
		const struct revert_change *change = &job->changes->items[i];
		const bool is_record = inventory_is_record(change->path);
		struct revert_copy *copy = is_record ? &job->records : &job->files;
		if (!change->then || change->in_parent ||
		    (is_record && job->revert->past.source == MOMENT_SNAPSHOT))
			continue;
		share(copy->base, !*copy->name, change->path,
		      change->change == '+' ? change->missing_length : strlen(change->path));
		(void)snprintf(copy->name, sizeof(copy->name), is_record ? "records" : STAGE_COPY);
	}
}

static bool is_directory_in(const struct moment *state, const char *path)
{
	const struct inventory_entry *entry = inventory_find(&state->files, path);

	return entry && S_ISDIR(entry->attr.mode);
}

/* Shortens DIRECTORY to the part that exists. */
[[nodiscard]] static int cut_missing(const struct job *job, char *directory)
{
	const char *rest = directory;

	CLEANUP(fd_close) int found = mount_path_descend(job->top, &rest);
	if (found >= 0 && *rest)
		directory[rest - directory - (rest > directory)] = '\0';
	return found < 0 ? found : 0;
}

/* The staging directory lies in the one that all paths share. The records have none. */
[[nodiscard]] static int choose_directory(struct job *job)
{
	const struct revert *revert = job->revert;

	for (size_t i = 0; i < revert->subject->count; i++) {
		const char *path = revert->subject->paths[i].path;
		const bool stays = is_directory_in(&revert->present, path) &&
				   is_directory_in(&revert->past, path);
		share(job->directory, i == 0, path,
		      inventory_is_record(path) ? 0
		      : stays                   ? strlen(path)
						: inventory_parent_length(path));
	}
	int r = cut_missing(job, job->directory);
	for (size_t i = 0;
	     r == 0 && i < job->changes->count && !revert_may_change(revert, job->directory); i++) {
		const struct revert_change *change = &job->changes->items[i];
		if (inventory_is_record(change->path) || change->in_parent)
			continue;
		const bool stays = change->change == 'M' && revert_is_of_directory(change);
		share(job->directory, true, change->path,
		      stays ? strlen(change->path) : inventory_parent_length(change->path));
		r = cut_missing(job, job->directory);
	}
	return r;
}

/* Makes DIRECTORY writable until the place is done. */
static struct revert_place stage_place(const struct job *job)
{
	char path[PATH_MAX + 2];

	(void)snprintf(path, sizeof(path), "%s%s.", job->directory, *job->directory ? "/" : "");
	return revert_place_to_change(job->top, path);
}

/* Returns RET, after which the stage is named. What another user's killed revert has left is not in its way. */
static const char *stage_key(const struct job *job, char ret[static STAGE_KEY_SIZE])
{
	(void)snprintf(ret, STAGE_KEY_SIZE, "%u/%s", geteuid(),
		       job->revert->subject->paths[0].path);
	return ret;
}

[[nodiscard]] static int lock_stage(struct job *job)
{
	char key[STAGE_KEY_SIZE];

	CLEANUP(revert_place_done) struct revert_place at = stage_place(job);
	if (at.directory < 0)
		return at.directory;
	job->stage.parent = openat(at.directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (job->stage.parent < 0)
		return -errno;
	int r = revert_space_check(job->revert, job->stage.parent);
	if (r == 0)
		r = stage_lock(&job->stage, stage_key(job, key), job->revert->err);
	if (r < 0)
		stage_close(&job->stage);
	return r;
}

/* The same revert may have been killed after its last change. */
[[nodiscard]] static int remove_leftover(struct job *job)
{
	char key[STAGE_KEY_SIZE];

	int r = choose_directory(job);
	if (r < 0)
		return r;
	job->stage.parent = mount_path_open(job->top, job->directory);
	r = job->stage.parent < 0 ? job->stage.parent
				  : stage_name(&job->stage, stage_key(job, key));
	if (r < 0 || !stage_is_abandoned(job->stage.parent, job->stage.name))
		return r;
	CLEANUP(revert_place_done) struct revert_place at = stage_place(job);
	return at.directory < 0 ? at.directory
				: stage_remove_abandoned(at.directory, job->stage.name);
}

[[nodiscard]] static int make_stage(struct job *job)
{
	name_copies(job);
	int r = choose_directory(job);
	if (r == 0)
		r = lock_stage(job);
	/* Without copies, it only excludes other reverts. Deleting must work on a full disk too. */
	if (!*job->files.name && !*job->records.name && job->stage.parent >= 0) {
		if (r == -ENOSPC && !job->revert->options.discard)
			return reterr_set(
				job->revert->err, r,
				"cannot save the present state (--discard omits that): the store's disk is full");
		if (r == -ENOSPC || r == -EDQUOT || r == -EACCES)
			return 0;
	}
	if (r == 0)
		r = stage_reset(&job->stage);
	if (r == 0 && *job->files.name)
		r = revert_copy(job->revert, &job->stage, &job->files, job->stop);
	if (r == 0 && *job->records.name)
		r = revert_copy(job->revert, &job->stage, &job->records, job->stop);
	return r < 0 ? revert_space_explain(job->revert, r)
		     : revert_space_check_rewrites(job->revert);
}

/* ---- Step 2 ---------------------------------------------------------------------------------- */

/* Whether each path of the subject either returns as a whole, or stays as it is. */
static bool is_undeletion(const struct job *job)
{
	for (size_t i = 0; i < job->changes->count; i++) {
		const char *path = job->changes->items[i].path;
		if (job->changes->items[i].rewrites ||
		    inventory_find(&job->revert->present.files,
				   subject_find(job->revert->subject, path)->path))
			return false;
	}
	return true;
}

int revert_save(struct revert *revert, struct reterr *err)
{
	int r = -EEXIST;

	/* Another revert can take the name of this millisecond. */
	for (int tries = 0; r == -EEXIST && tries < SAVE_TRIES_MAX; tries++) {
		clock_sleep_ms(tries > 0);
		*err = (struct reterr){};
		(void)target_snapshot_name(REVERT_SAVED_PREFIX, revert->saved_as);
		r = target_snapshot_create_undo(revert->subject->target, revert->saved_as, err);
	}
	revert->saved = r == 0 ? REVERT_IN_SNAPSHOT : REVERT_UNSAVED;
	return r;
}

[[nodiscard]] static int save_present(const struct job *job)
{
	struct revert *revert = job->revert;
	struct reterr why;

	if (revert->options.discard || is_undeletion(job))
		return 0;
	const int r = revert_save(revert, &why);
	if (r < 0 && r != -EACCES)
		return reterr_set(revert->err, r,
				  "cannot save the present state (--discard omits that): %s",
				  why.text);
	revert->saved = r == 0 ? REVERT_IN_SNAPSHOT : REVERT_BESIDE;
	return 0;
}

/* ---- Steps 3 and 7 --------------------------------------------------------------------------- */

static bool is_modified_directory(const struct revert_change *change)
{
	return change->change == 'M' && revert_is_of_directory(change);
}

/* Returns a descriptor. */
[[nodiscard]] static int open_directory(const struct job *job, const char *path)
{
	CLEANUP(fd_close) int found = mount_path_open(job->top, path);
	if (found < 0)
		return found;
	const int fd = openat(found, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static int narrow_directory(const struct job *job, const struct revert_change *change)
{
	const struct revert *revert = job->revert;

	if (!is_modified_directory(change) || inventory_is_record(change->path))
		return 0;
	moment_read_fingerprint(revert->subject, &revert->present, change->now);
	if (revert->past.source == MOMENT_SNAPSHOT)
		moment_read_fingerprint(revert->subject, &revert->past, change->then);
	CLEANUP(fd_close) int fd = open_directory(job, change->path);
	return fd < 0 ? fd : revert_narrow(fd, change);
}

static int restore_directory(const struct job *job, const struct revert_change *change)
{
	if (inventory_is_record(change->path) && change->then && revert_is_of_directory(change)) {
		CLEANUP(revert_place_done)
		struct revert_place at = present_place(job, change->path);
		return at.directory < 0 ? at.directory
					: revert_set_record_directory(&at, &change->then->attr);
	}
	if (!is_modified_directory(change))
		return 0;
	CLEANUP(revert_place_done) struct revert_place staged = staged_place(job, change->path);
	if (staged.directory < 0)
		return staged.directory;
	CLEANUP(fd_close) int fd = open_directory(job, change->path);
	return fd < 0 ? fd : revert_set_attributes(job->revert, fd, change, &staged);
}

/* ---- Step 4 ---------------------------------------------------------------------------------- */

/* A long NAME is cut, and stays unique by its hash. */
static const char *aside_name(const struct job *job, const char *name, const char *infix,
			      char ret[static NAME_MAX + 1])
{
	constexpr int KEPT_MAX = 160;
	char hash[sizeof("-0123456789abcdef")] = "";

	if (strlen(name) > KEPT_MAX)
		(void)snprintf(hash, sizeof(hash), "-%016" PRIx64, hash64_of(name, strlen(name)));
	(void)snprintf(ret, NAME_MAX + 1, "%.*s%s%.5s.%s", KEPT_MAX, name, hash, infix,
		       job->revert->saved_as);
	return ret;
}

/* A user without snapshots keeps a copy of the file AT, called PATH, that is about to be rewritten. */
[[nodiscard]] static int copy_aside(const struct job *job, const char *path,
				    const struct revert_place *at)
{
	static const char name[] = "replaced";
	const struct revert_change *own = revert_changes_find(job->changes, path);
	const char *infix =
		own && revert_keeps_file(own) ? "" : ".copy"; /* or its name goes aside too */
	const struct copy_tree_options options = {.name = at->name};
	struct copy_tree_result result = {};
	char aside[NAME_MAX + 1];

	int r = copy_tree(at->directory, job->stage.fd, name, &options, &result);
	if (r == 0)
		r = stage_publish(job->stage.fd, name, at->directory,
				  aside_name(job, at->name, infix, aside), RENAME_NOREPLACE);
	return r == 0 && fsync(job->stage.fd) < 0 ? -errno : r;
}

static int rewrite(const struct job *job, const struct revert_change *change)
{
	if (!change->rewrites)
		return 0;
	CLEANUP(revert_place_done) struct revert_place staged = staged_place(job, change->path);
	CLEANUP(revert_place_done)
	struct revert_place at = revert_place_to_change(job->top, change->kept->path);
	if (staged.directory < 0 || at.directory < 0)
		return staged.directory < 0 ? staged.directory : at.directory;
	const int r = job->revert->saved == REVERT_BESIDE ? copy_aside(job, change->kept->path, &at)
							  : 0;
	return r < 0 ? r : revert_rewrite(job->revert, change, &at, &staged);
}

static int link_in_stage(const struct job *job, const struct revert_change *change)
{
	if (!change->kept || revert_keeps_file(change))
		return 0;
	CLEANUP(revert_place_done) struct revert_place staged = staged_place(job, change->path);
	CLEANUP(revert_place_done)
	struct revert_place at = revert_place_of(job->top, change->kept->path);
	if (staged.directory < 0 || at.directory < 0)
		return staged.directory < 0 ? staged.directory : at.directory;
	if (change->time == REVERT_TIME_CURRENT &&
	    utimensat(at.directory, at.name, nullptr, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	return unlinkat(staged.directory, staged.name, 0) < 0 ||
			       linkat(at.directory, at.name, staged.directory, staged.name, 0) < 0
		       ? -errno
		       : 0;
}

/* ---- Steps 5 and 6 --------------------------------------------------------------------------- */

[[nodiscard]] static int set_aside(const struct job *job, const struct revert_place *at)
{
	char aside[NAME_MAX + 1];

	return renameat2(at->directory, at->name, at->directory,
			 aside_name(job, at->name, "", aside), RENAME_NOREPLACE) < 0 &&
			       errno != ENOENT
		       ? -errno
		       : 0;
}

/* Killed commands have left these in directories that are to be removed. */
[[nodiscard]] static int remove_abandoned_stages(const struct job *job)
{
	const struct inventory *stages = &job->revert->present.stages;
	char parent[PATH_MAX];
	int r = 0;

	for (size_t i = 0; r == 0 && i < stages->count; i++) {
		const char *path = stages->entries[i].path;
		(void)snprintf(parent, sizeof(parent), "%.*s", (int)inventory_parent_length(path),
			       path);
		const struct revert_change *change = revert_changes_find(job->changes, parent);
		if (!change || change->change == 'M')
			continue;
		CLEANUP(revert_place_done)
		struct revert_place at = revert_place_to_change(job->top, path);
		r = at.directory < 0 ? at.directory : stage_remove_abandoned(at.directory, at.name);
		r = revert_failed(job->revert, r, path);
	}
	return r;
}

/* A directory is set aside with its contents, but removed after them. */
static int displace(const struct job *job, const struct revert_change *change)
{
	const bool aside = job->revert->saved == REVERT_BESIDE;

	if (change->change != '-' ||
	    (aside && (inventory_is_record(change->path) ? revert_is_of_directory(change)
							 : change->in_parent)))
		return 0;
	CLEANUP(revert_place_done) struct revert_place at = present_place(job, change->path);
	if (at.directory < 0)
		return at.directory == -ENOENT ? 0 : at.directory;
	if (aside)
		return set_aside(job, &at);
	return unlinkat(at.directory, at.name, revert_is_of_directory(change) ? AT_REMOVEDIR : 0) <
				       0 &&
			       errno != ENOENT
		       ? -errno
		       : 0;
}

/* Creates the missing directories above the record or directory WHOLE. */
[[nodiscard]] static int make_record_parents(const struct job *job, const char *whole)
{
	const char *rest = whole + sizeof(TREE_RECORDS_PATH);
	char path[PATH_MAX];

	CLEANUP(fd_close) int found = mount_path_descend(job->by_name, &rest);
	int r = found < 0 ? found : 0;
	for (; r == 0 && (rest = strchr(rest, '/')) != nullptr; rest++) {
		share(path, true, whole, (size_t)(rest - whole));
		CLEANUP(revert_place_done) struct revert_place from = staged_place(job, path);
		CLEANUP(revert_place_done) struct revert_place to = present_place(job, path);
		r = to.directory < 0 ? to.directory
				     : revert_make_record_directory(job->revert, &to, path, &from);
	}
	return r;
}

[[nodiscard]] static int publish_record(const struct job *job, const struct revert_change *change)
{
	const char *path = change->path;

	int r = change->change == '+' ? make_record_parents(job, path) : 0;
	if (r < 0)
		return r;
	CLEANUP(revert_place_done) struct revert_place to = present_place(job, path);
	if (to.directory < 0)
		return to.directory;
	CLEANUP(revert_place_done) struct revert_place from = staged_place(job, path);
	if (revert_is_of_directory(change))
		return revert_make_record_directory(job->revert, &to, path, &from);
	if (change->change == 'M' && job->revert->saved == REVERT_BESIDE)
		r = set_aside(job, &to);
	return r < 0 ? r : revert_put_record(job->revert, &to, change, &from);
}

static int publish(const struct job *job, const struct revert_change *change)
{
	char path[PATH_MAX];

	if (change->then && inventory_is_record(change->path))
		return publish_record(job, change);
	if (!change->then || change->in_parent || is_modified_directory(change) ||
	    revert_keeps_file(change))
		return 0;
	share(path, true, change->path,
	      change->change == '+' ? change->missing_length : strlen(change->path));
	CLEANUP(revert_place_done) struct revert_place from = staged_place(job, path);
	CLEANUP(revert_place_done) struct revert_place to = present_place(job, path);
	int r = to.directory < 0 ? to.directory : 0;
	if (r == 0 && change->change == 'M' && job->revert->saved == REVERT_BESIDE)
		r = set_aside(job, &to);
	if (r < 0)
		return r;
	return from.directory < 0 ? from.directory
				  : stage_publish(from.directory, from.name, to.directory, to.name,
						  change->change == '+' ? RENAME_NOREPLACE : 0);
}

/* The daemon refuses a batch if it cannot see who calls. The kernel then checks each record. */
[[nodiscard]] static int publish_all(const struct job *job)
{
	bool in_batches = job->batch && revert_may_snapshot(job->revert);

	for (size_t i = 0; i < job->changes->count;) {
		const struct revert_change *change = &job->changes->items[i];
		const bool is_batch = in_batches && revert_is_linkable(change);
		const int r = is_batch ? revert_link_records(job->revert, job->batch, i)
				       : publish(job, change);
		if (is_batch && (r == -EACCES || r == -EPERM))
			in_batches = false;
		else if (r < 0)
			return revert_failed(job->revert, r, change->path);
		else
			i += is_batch ? (size_t)r : 1;
	}
	return 0;
}

/* ---- The whole ------------------------------------------------------------------------------- */

[[nodiscard]] static int change_files(const struct job *job)
{
	job->revert->has_begun = true;
	int r = each_change(job, TOP_DOWN, narrow_directory);
	if (r == 0)
		r = each_change(job, TOP_DOWN, rewrite);
	if (r == 0)
		r = each_change(job, TOP_DOWN, link_in_stage);
	if (r == 0)
		r = remove_abandoned_stages(job);
	if (r == 0)
		r = each_change(job, BOTTOM_UP, displace);
	if (r == 0)
		r = publish_all(job);
	return r < 0 ? r : each_change(job, BOTTOM_UP, restore_directory);
}

[[nodiscard]] static int open_records(struct job *job)
{
	struct target *target = job->revert->subject->target;

	job->by_name = mount_path_open(target_mount_of(target)->top, "atoms/by-name");
	if (job->by_name < 0)
		return job->by_name;
	return faccessat(job->by_name, ".", R_OK, AT_EACCESS) < 0
		       ? 0
		       : records_open(target, job->revert->err, &job->batch);
}

[[nodiscard]] static int open_mount(struct job *job)
{
	job->top = moment_open_top(job->revert->subject, &job->revert->present);
	for (size_t i = 0; job->top >= 0 && i < job->changes->count; i++)
		if (inventory_is_record(job->changes->items[i].path))
			return open_records(job);
	return job->top < 0 ? job->top : 0;
}

[[nodiscard]] static int run(struct job *job)
{
	int r = open_mount(job);
	if (r == 0 && job->changes->count == 0)
		return remove_leftover(job);
	if (r == 0)
		r = make_stage(job);
	if (r == 0)
		r = revert_check_users(job->revert);
	if (r == 0)
		r = atomic_load(job->stop) ? -EINTR : save_present(job);
	if (r == 0)
		r = change_files(job);
	if (job->stage.fd >= 0) {
		struct revert_place writable = stage_place(job);
		revert_remove_stage(&job->stage);
		revert_place_done(&writable);
	}
	if (r == 0 && job->batch)
		r = records_sync(job->batch);
	return r == 0 && fsync(job->stage.parent) < 0 ? -errno : r;
}

int revert_apply(struct revert *revert, const atomic_int *stop)
{
	struct job job = {.revert = revert,
			  .changes = &revert->changes,
			  .stop = stop,
			  .top = -1,
			  .by_name = -1,
			  .stage = {.parent = -1, .fd = -1}};

	(void)umask(077);
	if (revert->options.to)
		return revert->changes.count > 0 ? revert_copy_out(revert, stop) : 0;
	const int r = run(&job);
	stage_close(&job.stage);
	fd_close(&job.stage.parent);
	records_close(&job.batch);
	fd_close(&job.by_name);
	fd_close(&job.top);
	return r == -ESTALE ? r : revert_failed(revert, r, revert->subject->paths[0].path);
}
