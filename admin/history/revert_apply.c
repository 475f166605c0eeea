/*
 * The steps of a revert:
 *
 * 1. Copy the files that return into a staging directory: from a snapshot as `branch` does, sharing
 *    their data, or from the bucket as `export` does. A failure up to here changes nothing.
 * 2. Take a snapshot for the undo.
 * 3. Remove what the past lacks, from the bottom up.
 * 4. Rename the copies into place. A record from a snapshot gets its old atom back instead.
 *
 * Unchanged files are not touched. No link is followed, since other users may own the directories.
 */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/branch/mount_path.h"
#include "admin/branch/stage.h"
#include "admin/export/export.h"
#include "admin/export/selection.h"
#include "admin/history/revert.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/fd.h"
#include "process/log.h"

struct job {
	struct revert *revert;
	const struct subject *subject;
	const char *save_as;
	const atomic_int *stop;
	struct reterr *err;

	/* The copy is of BASE, a prefix of the subject's path. It belongs at NAME in DIRECTORY. */
	char base[PATH_MAX], name[PATH_MAX];
	int directory;
	bool into_records;
	struct selection wanted; /* below BASE */
	struct stage stage;
};

static int failed(const struct job *job, int r, const char *path)
{
	char what[RETERR_TEXT_SIZE / 2];

	if (r >= 0 || r == -EINTR || job->err->code)
		return r;
	(void)snprintf(what, sizeof(what), "'%.100s%.100s'", job->name, path);
	return target_mount_failed(target_mount_of(job->subject->target), r, what, job->err);
}

/* The directory that holds a file, and the file's name there. */
struct place {
	int directory; /* or -errno */
	char name[NAME_MAX + 1];
};

static void place_done(struct place *place)
{
	fd_close(&place->directory);
}

static struct place place_of(int at, const char *top, const char *below)
{
	struct place place = {.directory = -ENAMETOOLONG};
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s%s", top, below) < PATH_MAX &&
	    snprintf(place.name, sizeof(place.name), "%s", basename(path)) <= NAME_MAX)
		place.directory = mount_path_open(at, dirname(path));
	return place;
}

/* Returns the index after the change AT and, unless that is a modified directory, those below it. */
static size_t after_subtree(const struct inventory *changes, size_t at)
{
	const struct inventory_entry *top = &changes->entries[at++];

	while (top->change != 'M' && at < changes->count &&
	       changes->entries[at].change == top->change &&
	       selection_is_below(changes->entries[at].path, top->path))
		at++;
	return at;
}

static bool needs_copy(const struct inventory_entry *entry)
{
	return entry->change == '+' || (entry->change == 'M' && !S_ISDIR(entry->mode));
}

/* ---- Step 1 ---------------------------------------------------------------------------------- */

/* Returns an O_PATH descriptor for DIRECTORY. Missing parents return too, so BASE is the first of them. */
MUST_CHECK static int find_original(struct job *job)
{
	const char *path = job->subject->path, *rest = path;

	CLEANUP(fd_close) int start = moment_open_start(job->subject, &(struct moment){0});
	CLEANUP(fd_close) int found = start < 0 ? start : mount_path_descend(start, &rest);
	if (found < 0)
		return found;
	if (!*rest && !moment_is_directory(&job->revert->past)) {
		const struct place place = place_of(start, path, "");
		(void)snprintf(job->name, sizeof(job->name), "%s", place.name);
		return place.directory;
	}
	const size_t length = strcspn(rest, "/");
	if (length > 0)
		(void)snprintf(job->name, sizeof(job->name), "%.*s", (int)length, rest);
	job->base[(size_t)(rest - path) + length] = '\0';
	return fd_take(&found);
}

MUST_CHECK static int open_dest(struct job *job)
{
	CLEANUP(fd_close) int found = -1;
	const char *directory = job->into_records ? "../in" : ".";
	char dest[PATH_MAX];

	memcpy(job->base, job->subject->path, sizeof(job->base));
	if (job->revert->options.to) {
		memcpy(dest, job->revert->dest, sizeof(dest));
		(void)snprintf(job->name, sizeof(job->name), "%s", basename(dest));
		directory = dirname(dest);
	} else if ((found = find_original(job)) < 0) {
		return found;
	}
	job->directory =
		openat(found < 0 ? AT_FDCWD : found, directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return job->directory < 0 ? -errno : 0;
}

/* Selects the topmost files that return. A copy of the top names its entries, to omit the views. */
MUST_CHECK static int select_wanted(struct job *job)
{
	const struct inventory *changes = &job->revert->changes;
	struct selection *wanted = &job->wanted;
	const size_t length = strlen(job->base);

	wanted->paths = (char **)calloc(changes->count, sizeof(*wanted->paths));
	if (!wanted->paths)
		return -ENOMEM;
	for (size_t i = length == 0 && job->revert->options.to; i < changes->count;
	     i = after_subtree(changes, i)) {
		char *path = changes->entries[i].path;
		if (needs_copy(&changes->entries[i]))
			wanted->paths[wanted->count++] = path + (*path == '/');
	}
	if (job->subject->path[length])
		wanted->paths[0] = job->base + length + 1; /* the rest of the subject's path */
	return 0;
}

static bool is_wanted(const void *arg, const char *path)
{
	return selection_touches(arg, path);
}

MUST_CHECK static int copy_from_snapshot(struct job *job)
{
	struct copy_tree_result result = {0};

	CLEANUP(fd_close) int start = moment_open_start(job->subject, &job->revert->past);
	if (start < 0)
		return start;
	CLEANUP(place_done) struct place from = place_of(start, job->base, "");
	if (from.directory < 0)
		return from.directory;
	const struct copy_tree_options options = {.name = from.name,
						  .omits = stage_is_name,
						  .selects = is_wanted,
						  .arg = &job->wanted,
						  .stop = job->stop};
	const int r = copy_tree(from.directory, job->stage.fd, STAGE_COPY, &options, &result);
	if (r == 0 && result.other_owner && !job->subject->of_records)
		log_warning(
			"only root can keep all owners and groups, so some files get this user's");
	return r == -ESTALE ? r : failed(job, r, result.failed);
}

MUST_CHECK static int copy_from_bucket(struct job *job)
{
	CLEANUP(export_source_close) struct export_source source = {0};
	struct export_result result;
	struct export_node base;
	char directory[TARGET_MOUNT_NAME_SIZE];
	const struct export_options options = {.source = job->base,
					       .paths = job->wanted.paths,
					       .path_count = job->wanted.count,
					       .base = &base,
					       .base_name = STAGE_COPY,
					       .directory = directory};

	(void)snprintf(directory, sizeof(directory), "/proc/self/fd/%d", job->stage.fd);
	int r = moment_open_point(job->subject, job->revert->past.time_ns, &source, &base,
				  job->err);
	if (r == 0)
		r = selection_descend(&source, &base, job->base);
	if (r == 0)
		r = export_run(&source, &options, &result, job->err);
	if (r == 0 && (result.failed || source.damaged))
		return reterr_set(job->err, -EIO,
				  "the copy from the bucket is incomplete, so nothing was changed");
	return r;
}

/* ---- Steps 2 to 4 ---------------------------------------------------------------------------- */

MUST_CHECK static int save_present(const struct job *job)
{
	struct revert *revert = job->revert;
	const struct inventory_entry *first = revert->changes.entries;
	struct reterr why = {0};

	if (revert->options.discard || (first->change == '+' && !*first->path))
		return 0;
	const int r = target_snapshot_create_undo(job->subject->target, job->save_as, &why);
	if (r < 0 && r != -EACCES)
		return reterr_set(job->err, r,
				  "cannot save the present state (--discard omits that): %s",
				  why.text);
	revert->saved = r == 0 ? REVERT_IN_SNAPSHOT : REVERT_BESIDE;
	return 0;
}

MUST_CHECK static int displace(const struct job *job, const struct inventory_entry *entry)
{
	CLEANUP(place_done) struct place at = place_of(job->directory, job->name, entry->path);
	char aside[NAME_MAX + 1];

	int r = at.directory < 0 ? at.directory : 0;
	(void)snprintf(aside, sizeof(aside), "%.200s.%s", at.name, job->save_as);
	if (r == 0 &&
	    (job->revert->saved == REVERT_BESIDE
		     ? renameat2(at.directory, at.name, at.directory, aside, RENAME_NOREPLACE)
		     : unlinkat(at.directory, at.name, S_ISDIR(entry->mode) ? AT_REMOVEDIR : 0)) <
		    0)
		r = -errno;
	return r == -ENOENT ? 0 : failed(job, r, entry->path);
}

MUST_CHECK static int link_old_atom(const struct job *job, const char *record, const char *name)
{
	char path[PATH_MAX], target[PATH_MAX] = "";
	struct stat st;

	CLEANUP(fd_close) int start = moment_open_start(job->subject, &job->revert->past);
	if (start < 0)
		return start;
	CLEANUP(fd_close)
	int atom = openat(start, record, O_RDONLY | O_CLOEXEC); /* fails if it is lost */
	if (atom < 0)
		return -errno;
	(void)snprintf(path, sizeof(path), "../in/%s", record);
	if (readlinkat(start, path, target, sizeof(target) - 1) < 0 ||
	    symlinkat(target, job->directory, name) < 0 || fstat(atom, &st) < 0)
		return -errno;
	return geteuid() == 0 && fchownat(job->directory, name, st.st_uid, st.st_gid,
					  AT_SYMLINK_NOFOLLOW) < 0
		       ? -errno
		       : 0;
}

MUST_CHECK static int store_new_atom(const struct job *job, const char *below, const char *name)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), STAGE_COPY "%s", below);
	CLEANUP(fd_close) int from = openat(job->stage.fd, path, O_RDONLY | O_CLOEXEC);
	if (from < 0)
		return -errno;
	const int to = openat(job->directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (to < 0)
		return -errno;
	const int r = fd_copy(from, to);
	return close(to) < 0 && r == 0 ? -errno : r;
}

/* The temporary name ends as the record's does, because that selects the format. */
MUST_CHECK static int put_record(const struct job *job, const struct inventory_entry *entry,
				 const char *record)
{
	enum { TAIL_MAX = 200 };
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT}, export_timespec(entry->mtime_ns)};
	const size_t length = strlen(record);
	char name[NAME_MAX + 1];

	(void)snprintf(name, sizeof(name), STAGE_PREFIX "%.*s", TAIL_MAX,
		       record + (length > TAIL_MAX ? length - TAIL_MAX : 0));
	(void)unlinkat(job->directory, name, 0); /* from a killed attempt */
	int r = job->revert->past.source == MOMENT_SNAPSHOT
			? link_old_atom(job, record, name)
			: store_new_atom(job, entry->path, name);
	if (r == 0 && (utimensat(job->directory, name, times, AT_SYMLINK_NOFOLLOW) < 0 ||
		       renameat(job->directory, name, job->directory, record) < 0))
		r = -errno;
	if (r < 0)
		(void)unlinkat(job->directory, name, 0);
	return r;
}

MUST_CHECK static int put_back(const struct job *job, const struct inventory_entry *entry)
{
	CLEANUP(place_done) struct place to = place_of(job->directory, job->name, entry->path);

	if (to.directory < 0)
		return to.directory;
	if (job->into_records)
		return put_record(job, entry, to.name);
	if (!needs_copy(entry)) {
		CLEANUP(fd_close)
		int fd = openat(to.directory, to.name,
				O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		return fd < 0 || fchown(fd, entry->uid, entry->gid) < 0 ||
				       fchmod(fd, entry->mode & ALLPERMS) < 0
			       ? -errno
			       : 0;
	}
	CLEANUP(place_done) struct place from = place_of(job->stage.fd, STAGE_COPY, entry->path);
	if (from.directory < 0 || fchmodat(from.directory, ".", S_IRWXU, 0) < 0)
		return from.directory < 0 ? from.directory : -errno;
	return stage_publish(from.directory, from.name, to.directory, to.name,
			     entry->change == '+' ? RENAME_NOREPLACE : 0);
}

MUST_CHECK static int change_files(const struct job *job)
{
	const struct inventory *changes = &job->revert->changes;

	int r = atomic_load(job->stop) ? -EINTR : save_present(job);
	/* A directory is set aside with its contents, but removed after them. */
	const bool aside = job->revert->saved == REVERT_BESIDE;
	for (size_t i = 0; r == 0 && i < changes->count; i++) {
		const struct inventory_entry *entry =
			&changes->entries[aside ? i : changes->count - 1 - i];
		if (entry->change == '-' || (aside && entry->change == 'M' && needs_copy(entry)))
			r = displace(job, entry);
	}
	for (size_t i = 0; r == 0 && i < changes->count; i = after_subtree(changes, i))
		if (needs_copy(&changes->entries[i]))
			r = failed(job, put_back(job, &changes->entries[i]),
				   changes->entries[i].path);
	return r;
}

MUST_CHECK static int stage_and_change(struct job *job)
{
	struct stage *stage = &job->stage;

	/* The records' directory takes no subdirectory. */
	stage->parent = openat(job->directory,
			       job->into_records ? job->subject->mount.mountpoint : ".",
			       O_PATH | O_CLOEXEC);
	int r = stage->parent < 0 ? -errno : stage_lock(stage, job->name, job->err);
	if (r < 0)
		return r;
	r = stage_reset(stage);
	if (r == 0)
		r = job->revert->past.source == MOMENT_SNAPSHOT ? copy_from_snapshot(job)
								: copy_from_bucket(job);
	/* The fsync fails if a failover may have lost a part of the copy. */
	if (r == 0 && ((job->revert->options.to && syncfs(stage->fd) < 0) || fsync(stage->fd) < 0))
		r = -errno;
	if (r == 0)
		r = change_files(job);
	const int removed = stage_remove(stage);
	if (removed < 0)
		log_warning("cannot remove the temporary directory '%s': %s", stage->name,
			    strerror(-removed));
	return r;
}

int revert_apply(struct revert *revert, const char *save_as, const atomic_int *stop,
		 struct reterr *err)
{
	struct job job = {.revert = revert,
			  .subject = revert->subject,
			  .save_as = save_as,
			  .stop = stop,
			  .err = err,
			  .name = ".",
			  .directory = -1,
			  .into_records = revert->subject->of_records && !revert->options.to,
			  .stage = {.parent = -1, .fd = -1}};

	if (revert->changes.count == 0)
		return 0;
	(void)umask(077);
	int r = open_dest(&job);
	if (r == 0)
		r = select_wanted(&job);
	const bool copies = revert->options.to ||
			    (job.wanted.count > 0 &&
			     (!job.into_records || revert->past.source == MOMENT_BUCKET));
	if (r == 0)
		r = copies ? stage_and_change(&job) : change_files(&job);
	/* Last, because a directory may become read-only. */
	for (size_t i = revert->changes.count; r == 0 && i > 0; i--) {
		const struct inventory_entry *entry = &revert->changes.entries[i - 1];
		if (entry->change == 'M' && !needs_copy(entry))
			r = failed(&job, put_back(&job, entry), entry->path);
	}
	if (r == 0 && fsync(job.directory) < 0)
		r = -errno;
	r = failed(&job, r, "");
	free((void *)job.wanted.paths);
	fd_close(&job.stage.fd);
	fd_close(&job.stage.parent);
	fd_close(&job.directory);
	return r;
}
