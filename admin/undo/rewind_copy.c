/*
 * Copies the paths as they were before the selection: their present files, without those that the selection
 * has put there, and with the victims. Other users may be changing the present, so no link is followed.
 * The copies are built in a private directory, and renamed into place.
 */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/branch/mount_path.h"
#include "admin/branch/stage.h"
#include "admin/export/entry.h"
#include "admin/history/xattrs.h"
#include "admin/undo/past.h"
#include "admin/undo/plan_internal.h"
#include "admin/undo/rewind.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "base/os/dir_iter.h"

struct copying {
	struct revert *revert;
	struct undo_plan *plan;
	struct inventory *listed; /* the old paths, with the attributes that their copies get */
	int stage;                /* -1: it only lists */
	const atomic_int *stop;
};

/* One file as it was. */
struct source {
	struct trace_node *node; /* nullptr if no change has named it */
	const char *old_path;
	int at; /* NAME in this directory is the file or its victim */
	char name[NAME_MAX + 1];
	const struct change *ended; /* the change before which it had its contents, or nullptr */
	struct stat st;
};

static int result_of(int returned)
{
	return returned < 0 ? -errno : 0;
}

/* Returns RET: the copy of OLD_PATH in the staging directory. */
static const char *staged(const struct copying *self, const char *old_path,
			  char ret[static SUBJECT_SHOWN_SIZE])
{
	const struct subject *subject = self->revert->subject;
	const struct subject_path *of = subject_find(subject, old_path);
	char index[24];

	(void)snprintf(index, sizeof(index), "%td", of - subject->paths);
	return subject_show_at(of, old_path, index, ret);
}

/* ---- One file -------------------------------------------------------------------------------- */

/* The first selected change of the file has all of its old attributes. */
[[nodiscard]] static int describe(const struct copying *self, struct source *source,
				  struct version_attr *ret)
{
	const struct trace_node *node = source->node;
	const struct stat *st = &source->st;

	source->ended = nullptr;
	if (node && node->action && (node->is_gone || node->is_touched))
		source->ended = plan_first_of_inode(self->plan, node->inode);
	if (source->ended && source->ended->kind == JOURNAL_ADDED)
		source->ended = node->is_gone ? node->removal : nullptr;
	if (source->ended)
		return past_stat(&self->plan->files, source->ended, ret);
	*ret = (struct version_attr){.size = (uint64_t)st->st_size,
				     .mtime_ns = moment_ns_of(st->st_mtim),
				     .mode = st->st_mode,
				     .uid = st->st_uid,
				     .gid = st->st_gid};
	return 0;
}

[[nodiscard]] static int copy_contents(const struct copying *self, const struct source *source,
				       const char *path, uint64_t size)
{
	CLEANUP(fd_close)
	int from = source->ended ? past_open(&self->plan->files, source->ended, &size)
				 : openat(source->at, source->name,
					  O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (from < 0)
		return source->ended ? from : -errno;
	CLEANUP(fd_close)
	int to = openat(self->stage, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (to < 0)
		return -errno;
	const int r = size > 0 ? copy_tree_data(from, to, (off_t)size, self->stop) : 0;
	return r < 0 ? r : result_of(ftruncate(to, (off_t)size));
}

/* The destination may support no extended attributes. */
static void copy_xattrs(const struct copying *self, const struct source *source, const char *path)
{
	CLEANUP(export_entry_done) struct export_entry old = {};
	char from[PATH_MAX], to[SUBJECT_SHOWN_SIZE + 32];

	(void)snprintf(from, sizeof(from), "/proc/self/fd/%d/%s", source->at, source->name);
	(void)snprintf(to, sizeof(to), "/proc/self/fd/%d/%s", self->stage, path);
	if (inventory_is_record(source->old_path) || xattrs_load(from, &old) < 0)
		return;
	for (size_t i = 0; i < old.xattr_count; i++)
		(void)lsetxattr(to, old.xattrs[i].name, old.xattrs[i].value.data,
				old.xattrs[i].value.size, 0);
}

[[nodiscard]] static int create(const struct copying *self, const struct source *source,
				const struct version_attr *attr)
{
	char path[SUBJECT_SHOWN_SIZE], target[PATH_MAX] = "";
	int r;

	(void)staged(self, source->old_path, path);
	if (atomic_load(self->stop))
		return -EINTR;
	if (S_ISDIR(attr->mode))
		r = result_of(mkdirat(self->stage, path, S_IRWXU));
	else if (S_ISREG(attr->mode))
		r = copy_contents(self, source, path, attr->size);
	else if (!S_ISLNK(attr->mode))
		r = result_of(mknodat(self->stage, path, (attr->mode & S_IFMT) | S_IRUSR,
				      source->st.st_rdev));
	else if (readlinkat(source->at, source->name, target, sizeof(target) - 1) < 0)
		r = -errno;
	else
		r = result_of(symlinkat(target, self->stage, path));
	if (r == 0 && !S_ISDIR(attr->mode))
		copy_xattrs(self, source, path);
	return r;
}

/* A copy that cannot keep its owner and group is closed to other users. */
[[nodiscard]] static int set_attributes(const struct copying *self,
					const struct inventory_entry *entry)
{
	const struct version_attr *attr = &entry->attr;
	const bool touches = self->revert->options.touch && !S_ISDIR(attr->mode);
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
					 clock_timespec_of(attr->mtime_ns)};
	char path[SUBJECT_SHOWN_SIZE];

	const bool has_owner = fchownat(self->stage, staged(self, entry->path, path), attr->uid,
					attr->gid, AT_SYMLINK_NOFOLLOW) == 0;
	if (!S_ISLNK(attr->mode) &&
	    fchmodat(self->stage, path, attr->mode & (has_owner ? ALLPERMS : S_IRWXU), 0) < 0)
		return -errno;
	return touches ? 0 : result_of(utimensat(self->stage, path, times, AT_SYMLINK_NOFOLLOW));
}

/* ---- The walk -------------------------------------------------------------------------------- */

[[nodiscard]] static int copy_source(struct copying *self, struct source *source);

static bool stays_in(const struct slot *slot)
{
	return !slot || !slot->node || slot->node->old == slot;
}

[[nodiscard]] static int copy_entries(struct copying *self, const struct source *directory)
{
	CLEANUP(dir_iter_close) struct dir_iter iter = {};
	const struct subject *subject = self->revert->subject;
	char path[PATH_MAX];

	int r = dir_iter_open(directory->at, directory->name, &iter);
	while (dir_iter_next(&iter, &r)) {
		const struct slot *slot = directory->node
						  ? trace_slot(&self->plan->trace, directory->node,
							       slice_of_text(iter.name))
						  : nullptr;
		struct source source = {slot ? slot->node : nullptr, path, .at = iter.fd};
		(void)snprintf(source.name, sizeof(source.name), "%s", iter.name);
		if (snprintf(path, sizeof(path), "%s%s%s", directory->old_path,
			     *directory->old_path ? "/" : "", iter.name) >= PATH_MAX)
			r = -ENAMETOOLONG;
		else if (directory->node && !slot)
			r = -ENOMEM;
		else if (stays_in(slot) && !stage_is_name(iter.name) &&
			 (*directory->old_path || !mount_path_is_in_view(&subject->mount, path)))
			r = copy_source(self, &source);
	}
	return r;
}

static int copy_source(struct copying *self, struct source *source)
{
	const struct subject *subject = self->revert->subject;
	const bool is_gone = source->node && source->node->is_gone;
	struct inventory_entry entry = {.change = '+'};

	int r = result_of(fstatat(source->at, source->name, &source->st, AT_SYMLINK_NOFOLLOW));
	if (!subject_covers(subject, source->old_path) ||
	    (!is_gone && (r == -ENOENT || (r == 0 && source->st.st_dev != subject->mount.device))))
		return 0;
	if (r == 0 || is_gone)
		r = describe(self, source, &entry.attr);
	if (r == 0 && self->stage >= 0)
		r = create(self, source, &entry.attr);
	if (r == 0)
		r = inventory_add(self->listed, entry, source->old_path);
	if (r == 0 && !is_gone && S_ISDIR(entry.attr.mode))
		r = copy_entries(self, source);
	return revert_failed(self->revert, r, source->old_path);
}

/* Copies the file that is at PATH now, or the victim of NODE. */
[[nodiscard]] static int copy_path(struct copying *self, struct trace_node *node, const char *path,
				   const char *old_path)
{
	struct source source = {node, old_path, .at = self->plan->files.kept};
	const char *name = path;

	if (node && node->is_gone) {
		(void)undo_kept_name(node->removal, source.name);
		return copy_source(self, &source);
	}
	source.at = undo_files_at(&self->plan->files, path, &name);
	(void)snprintf(source.name, sizeof(source.name), "%s", name);
	if (source.at < 0)
		return source.at == -ENOENT ? 0 : source.at;
	return copy_source(self, &source);
}

/* Copies the named PATH, unless the selection has put it or a directory above it there. */
[[nodiscard]] static int copy_named(struct copying *self, const char *path)
{
	struct trace_node *node = &self->plan->trace.top;

	invariant(node != nullptr);
	for (const char *rest = path; node && *rest; rest += *rest == '/') {
		const size_t length = strcspn(rest, "/");
		const struct slot *slot = trace_slot(&self->plan->trace, node,
						     (struct slice){(const uint8_t *)rest, length});
		if (!slot || !stays_in(slot) || (!slot->node && node->is_filled_by_selection))
			return slot ? 0 : -ENOMEM;
		node = slot->node;
		rest += length;
	}
	return copy_path(self, node, path, path);
}

[[nodiscard]] static int copy_all(struct copying *self)
{
	const struct subject *subject = self->revert->subject;
	int r = 0;

	for (size_t i = 0; r == 0 && i < subject->count; i++)
		r = copy_named(self, subject->paths[i].path);
	for (size_t i = 0; r == 0 && i < self->plan->count; i++) {
		const struct action *action = self->plan->actions[i];
		if (action_places(action))
			r = copy_path(self, action->node, action->path, action->old_path);
	}
	inventory_sort(self->listed);
	for (size_t i = self->listed->count; r == 0 && self->stage >= 0 && i-- > 0;)
		r = revert_failed(self->revert, set_attributes(self, &self->listed->entries[i]),
				  self->listed->entries[i].path);
	return r;
}

/* ---- The destination ------------------------------------------------------------------------- */

[[nodiscard]] static int check_destinations(const struct copying *self)
{
	const struct revert *revert = self->revert;
	const struct subject *subject = revert->subject;
	char dest[SUBJECT_SHOWN_SIZE], other[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < subject->count; i++) {
		const struct subject_path *of = &subject->paths[i];
		const bool has_copy = inventory_find(self->listed, of->path);
		if (!has_copy && !of->implied)
			return reterr_set(
				revert->err, -ENOENT,
				"'%.200s' did not exist then; `protofs history` lists its versions",
				of->shown);
		if (has_copy && lstat(revert_show(revert, of->path, dest), &(struct stat){}) == 0)
			return reterr_set(revert->err, -EEXIST,
					  "'%.200s' exists: give --to a new name", dest);
		for (size_t j = 0; has_copy && j < i; j++)
			if (strcmp(revert_show(revert, subject->paths[j].path, other), dest) == 0)
				return reterr_set(
					revert->err, -EEXIST,
					"'%.200s' would be the copy of two paths: copy them one by one",
					dest);
	}
	return 0;
}

[[nodiscard]] static int copy_and_publish(struct copying *self, const struct stage *stage)
{
	const struct subject *subject = self->revert->subject;
	char dest[SUBJECT_SHOWN_SIZE], name[SUBJECT_SHOWN_SIZE];

	invariant(stage->fd >= 0);
	self->stage = stage->fd;
	int r = stage_reset(stage);
	if (r == 0)
		r = copy_all(self);
	if (r == 0 && (syncfs(stage->fd) < 0 || fsync(stage->fd) < 0))
		r = -errno;
	for (size_t i = 0; r == 0 && i < subject->count; i++) {
		const char *path = subject->paths[i].path;
		(void)revert_show(self->revert, path, dest);
		if (inventory_find(self->listed, path))
			r = stage_publish(stage->fd, staged(self, path, name), stage->parent,
					  basename(dest), RENAME_NOREPLACE);
	}
	return r == 0 ? result_of(fsync(stage->parent)) : r;
}

int rewind_copy(struct rewind *journal, const atomic_int *stop)
{
	struct revert *revert = journal->revert;
	CLEANUP(inventory_done) struct inventory copied = {};
	struct copying self = {revert, &journal->plan, stop ? &copied : &revert->past.files, -1,
			       stop};
	const char *first = revert->subject->paths->path;
	char directory[SUBJECT_SHOWN_SIZE], dest[SUBJECT_SHOWN_SIZE];

	if (!stop) {
		const int r = copy_all(&self);
		return r < 0 ? r : check_destinations(&self);
	}
	(void)umask(077);
	(void)revert_show(revert, first, directory);
	(void)revert_show(revert, first, dest);
	struct stage stage = {
		.parent = open(dirname(directory), O_RDONLY | O_DIRECTORY | O_CLOEXEC), .fd = -1};
	int r = stage.parent < 0 ? -errno : stage_lock(&stage, basename(dest), revert->err);
	if (r == 0) {
		r = copy_and_publish(&self, &stage);
		revert_remove_stage(&stage);
	}
	stage_close(&stage);
	fd_close(&stage.parent);
	return revert_failed(revert, r, first);
}
