/*
 * Carries out a plan, and keeps its trace up to date, so that each path is the present one:
 *
 *  1. Directories that the selection has closed to their owner are opened.
 *  2. Nodes that occupy the slot of another move away.
 *  3. The old nodes take their slots, each directory before its contents.
 *  4. New nodes go, and contents and attributes return, each directory after its contents.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/export/entry.h"
#include "admin/history/room.h"
#include "admin/history/xattrs.h"
#include "admin/undo/apply_records.h"
#include "admin/undo/plan_internal.h"
#include "base/clock.h"
#include "base/fd.h"
#include "process/progress.h"

struct applying {
	struct undo_plan *plan;
	struct undo_records records;
	bool removes;
};

/* A name in an open directory. A read-only directory of this user is writable until the place is done. */
struct place {
	int at; /* or -errno */
	mode_t old_mode;
	char path[PATH_MAX];
	const char *name;
};

static void place_done(struct place *place)
{
	if (place->old_mode)
		(void)!fchmodat(place->at, ".", place->old_mode,
				0); /* the next undo would name it */
	fd_close(&place->at);
}

[[nodiscard]] static int place_open(struct undo_plan *plan, const struct slot *slot,
				    bool changes_names, struct place *ret)
{
	struct stat st;

	const int at = trace_path(slot, TRACE_NOW, ret->path)
			       ? undo_files_at(&plan->files, ret->path, &ret->name)
			       : -ENAMETOOLONG;
	ret->at = at < 0 ? -1 : fcntl(at, F_DUPFD_CLOEXEC, 0);
	if (ret->at < 0)
		return at < 0 ? at : -errno;
	if (changes_names && geteuid() != 0 && fstat(at, &st) == 0 && !(st.st_mode & S_IWUSR) &&
	    fchmodat(at, ".", st.st_mode | S_IWUSR, 0) == 0)
		ret->old_mode = st.st_mode;
	return 0;
}

[[nodiscard]] static int place_open_kept(const struct undo_plan *plan, const struct change *removal,
					 struct place *ret)
{
	ret->name = undo_kept_name(removal, ret->path);
	ret->at = fcntl(plan->files.kept, F_DUPFD_CLOEXEC, 0);
	return ret->at < 0 ? -errno : 0;
}

static int result_of(int returned)
{
	return returned < 0 ? -errno : 0;
}

/* ---- Names ----------------------------------------------------------------------------------- */

static void note_entered(struct undo_plan *plan, struct trace_node *node, struct slot *slot)
{
	if (!node->is_gone)
		node->slot->node = nullptr;
	if (slot->node)
		slot->node->is_gone = true;
	if (S_ISDIR(node->mode) && !node->is_gone)
		undo_files_forget(&plan->files);
	node->slot = slot;
	node->is_gone = false;
	slot->node = node;
}

static unsigned flags_for(const struct slot *slot)
{
	return slot->node ? 0 : RENAME_NOREPLACE;
}

[[nodiscard]] static int move(struct undo_plan *plan, struct trace_node *node, struct slot *slot)
{
	CLEANUP(place_done) struct place from = {.at = -1}, to = {.at = -1};

	int r = slot ? place_open(plan, node->slot, true, &from) : -ENOMEM;
	if (r == 0)
		r = place_open(plan, slot, true, &to);
	if (r == 0)
		r = result_of(renameat2(from.at, from.name, to.at, to.name, flags_for(slot)));
	if (r == 0)
		note_entered(plan, node, slot);
	return r;
}

static int clear_slot(struct applying *self, struct action *action)
{
	struct trace_node *node = action->node,
			  *occupant = action_places(action) ? node->old->node : nullptr;
	char name[NAME_MAX + 1];

	if (!occupant || occupant == node)
		return 0;
	const bool are_files = !S_ISDIR(node->mode) && !S_ISDIR(occupant->mode);
	if (are_files && action->replaces) /* in one rename */
		return 0;
	struct slot *home = occupant->old;
	if (!S_ISDIR(occupant->mode) && home && !home->node && !home->directory->is_gone)
		return move(self->plan, occupant, home);
	(void)snprintf(name, sizeof(name), UNDO_ASIDE "%" PRIu64 "-%.200s",
		       self->plan->first->step->number, occupant->slot->name);
	return move(self->plan, occupant,
		    trace_slot(&self->plan->trace, occupant->slot->directory, slice_of_text(name)));
}

/* An ACL of the new directory's parent must not stay on it. */
[[nodiscard]] static int copy_xattrs(const struct undo_plan *plan, const struct change *removal,
				     const struct place *place)
{
	CLEANUP(export_entry_done) struct export_entry old = {};
	CLEANUP(fd_close)
	int fd = openat(place->at, place->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	int r = fd < 0 ? -errno : undo_kept_xattrs(&plan->files, removal, &old);
	if (r == 0)
		r = xattrs_remove_others(fd, &old);
	for (size_t i = 0; r == 0 && i < old.xattr_count; i++)
		r = result_of(fsetxattr(fd, old.xattrs[i].name, old.xattrs[i].value.data,
					old.xattrs[i].value.size, 0));
	return r;
}

/* It stays closed to other users until it has its owner and mode. */
[[nodiscard]] static int make_directory(const struct undo_plan *plan, const struct action *action,
					const struct place *place)
{
	if (mkdirat(place->at, place->name, S_IRWXU) < 0)
		return -errno;
	return inventory_is_record(place->path) ? 0
						: copy_xattrs(plan, action->node->removal, place);
}

static int take_slot(struct applying *self, struct action *action)
{
	CLEANUP(place_done) struct place place = {.at = -1};
	struct undo_plan *plan = self->plan;
	struct trace_node *node = action->node;
	char name[KEPT_NAME_SIZE];

	if (!action_places(action) || (!node->is_gone && node->slot == node->old))
		return 0;
	if (action->name == NAME_MOVES)
		return move(plan, node, node->old);
	int r = place_open(plan, node->old, true, &place);
	if (r == 0 && S_ISDIR(node->mode))
		r = make_directory(plan, action, &place);
	else if (r == 0 && change_is_of_record(node->removal))
		r = undo_records_add(&self->records, action, place.path);
	else if (r == 0)
		r = result_of(renameat2(plan->files.kept, undo_kept_name(node->removal, name),
					place.at, place.name, flags_for(node->old)));
	if (r == 0)
		note_entered(plan, node, node->old);
	return r;
}

static int remove_new(struct applying *self, struct action *action)
{
	CLEANUP(place_done) struct place place = {.at = -1};
	struct trace_node *node = action->node;

	if (node->is_gone ||
	    !(action->name == NAME_REPLACED || (action->name == NAME_GOES && self->removes)))
		return 0;
	int r = place_open(self->plan, node->slot, true, &place);
	if (r == 0)
		r = result_of(
			unlinkat(place.at, place.name, S_ISDIR(node->mode) ? AT_REMOVEDIR : 0));
	node->is_gone = r == 0;
	if (r == -ENOTEMPTY &&
	    action->name == NAME_GOES) /* with what conflicts, or lies outside the paths */
		action->name = NAME_SPARED;
	return r < 0 && action->name != NAME_SPARED ? r : 0;
}

/* ---- Contents and attributes ----------------------------------------------------------------- */

static int open_directory(struct applying *self, struct action *action)
{
	CLEANUP(place_done) struct place place = {.at = -1};
	struct stat st;

	if (geteuid() == 0 || !S_ISDIR(action->node->mode) || action->node->is_gone ||
	    !(action->attributes & JOURNAL_MODE))
		return 0;
	int r = place_open(self->plan, action->node->slot, false, &place);
	if (r == 0 && !action->node->slot) /* the top cannot be searched for "." */
		return result_of(
			chmod(self->plan->subject->mount.mountpoint, action->mode | S_IRWXU));
	if (r == 0)
		r = result_of(fstatat(place.at, place.name, &st, AT_SYMLINK_NOFOLLOW));
	return r < 0 || (st.st_mode & S_IRWXU) == S_IRWXU
		       ? r
		       : result_of(fchmodat(place.at, place.name, st.st_mode | S_IRWXU,
					    AT_SYMLINK_NOFOLLOW));
}

/* In place, so that the file's other links and its readers see it too. */
[[nodiscard]] static int write_contents(const struct undo_plan *plan, const struct action *action,
					const struct place *place)
{
	const struct version_of *old = &action->contents;
	CLEANUP(fd_close) int from = old->copy ? undo_version_open(&plan->files, old, -1) : -1;

	if (old->copy && from < 0)
		return from;
	CLEANUP(fd_close)
	int fd = openat(place->at, place->name,
			O_WRONLY | O_NOFOLLOW | O_CLOEXEC | (old->copy ? O_TRUNC : 0));
	if (fd < 0)
		return -errno;
	const int r = old->copy ? undo_copy(from, fd, old->size)
				: result_of(ftruncate(fd, (off_t)old->size));
	return r < 0 ? r : result_of(close(fd_take(&fd)));
}

/* A write clears the set-id bits, and the owner may have to allow it first. */
[[nodiscard]] static int restore_contents(const struct undo_plan *plan, const struct action *action,
					  const struct place *place)
{
	struct stat st;

	if (fstatat(place->at, place->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	int r = action->contents.copy ? room_check_file(plan->subject, &st,
							undo_copy_bytes(plan, &action->contents))
				      : 0;
	if (r < 0)
		return r;
	const bool sets_mode = geteuid() != 0 && st.st_uid == geteuid() &&
			       (!(st.st_mode & S_IWUSR) || st.st_mode & (S_ISUID | S_ISGID));
	if (sets_mode &&
	    fchmodat(place->at, place->name, st.st_mode | S_IWUSR, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	r = write_contents(plan, action, place);
	return sets_mode && fchmodat(place->at, place->name, st.st_mode, AT_SYMLINK_NOFOLLOW) < 0
		       ? -errno
		       : r;
}

[[nodiscard]] static int restore_xattrs(const struct undo_plan *plan, const struct action *action,
					const struct place *place)
{
	char path[PATH_MAX];

	int r = action->copies_xattrs ? copy_xattrs(plan, action->node->former, place) : 0;
	(void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", place->at, place->name);
	for (const struct change *change = action->history; r == 0 && change;
	     change = change->next_of_inode) {
		if (!plan_restores_xattr(plan, change))
			continue;
		const char *name = (const char *)change->data.data;
		const struct slice old = change_xattr_value(change);
		r = result_of(change->flags & JOURNAL_EXISTED
				      ? lsetxattr(path, name, old.data, old.size, 0)
				      : lremovexattr(path, name));
		r = r == -ENODATA ? 0 : r;
	}
	return r;
}

/* A directory that this user makes again belongs to this user, and grants a new group no more than others. */
[[nodiscard]] static int restore_owner(struct action *action, const struct place *place)
{
	struct stat st;

	if (fstatat(place->at, place->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (st.st_uid == action->owner && st.st_gid == action->group)
		return 0;
	if (!(action->attributes & JOURNAL_MODE) && st.st_mode & (S_ISUID | S_ISGID)) {
		action->attributes |= JOURNAL_MODE; /* which chown(2) is going to change */
		action->mode = st.st_mode;
	}
	const int r = result_of(fchownat(place->at, place->name,
					 geteuid() == 0 ? action->owner : (uid_t)-1, action->group,
					 AT_SYMLINK_NOFOLLOW));
	if (r != -EPERM || action->name != NAME_RETURNS)
		return r;
	action->mode &= ~(S_IRWXG & ~((action->mode & S_IRWXO) << 3));
	return 0;
}

/* Contents that replace others get the present time, so that a build notices. Only a writer may set it. */
[[nodiscard]] static int restore_time(const struct undo_plan *plan, const struct action *action,
				      const struct place *place)
{
	const struct timespec old[] = {{.tv_nsec = UTIME_OMIT},
				       clock_timespec_of(action->mtime_ns)};

	if (S_ISREG(action->node->mode) && ((action->replaces && !action->is_equal) ||
					    (plan->options.touches && action_places(action)))) {
		(void)utimensat(place->at, place->name, nullptr, AT_SYMLINK_NOFOLLOW);
		return 0;
	}
	return action->attributes & JOURNAL_MTIME
		       ? result_of(utimensat(place->at, place->name, old, AT_SYMLINK_NOFOLLOW))
		       : 0;
}

static int restore_file(struct applying *self, struct action *action)
{
	CLEANUP(place_done) struct place place = {.at = -1};
	const struct trace_node *node = action->node;

	if ((node->is_gone && !action->is_nameless) ||
	    (action->name == NAME_RETURNS && node->inode & RECORD_ID_BIT) ||
	    !(action_alters_file(action) || action->replaces || self->plan->options.touches))
		return 0;
	int r = action->is_nameless ? place_open_kept(self->plan, node->removal, &place)
				    : place_open(self->plan, node->slot, false, &place);
	if (r == 0 && action->attributes & JOURNAL_OWNER)
		r = restore_owner(action, &place);
	if (r == 0 && action->restores_contents)
		r = restore_contents(self->plan, action, &place);
	if (r == 0 && action->restores_xattrs)
		r = restore_xattrs(self->plan, action, &place);
	if (r == 0)
		r = restore_time(self->plan, action, &place);
	if (r == 0 && action->attributes & JOURNAL_MODE)
		r = result_of(fchmodat(place.at, place.name, action->mode & ALLPERMS,
				       AT_SYMLINK_NOFOLLOW));
	return r;
}

/* ---- The passes ------------------------------------------------------------------------------ */

static const struct pass {
	int (*run)(struct applying *self, struct action *action);
	bool ascends; /* contents come before their directory */
} passes[] = {
	{open_directory, false}, {clear_slot, false}, {take_slot, false},
	{restore_file, true},    {remove_new, true},
};

[[nodiscard]] static int run_pass(struct applying *self, const struct pass *pass,
				  struct reterr *err)
{
	const struct undo_plan *plan = self->plan;
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < plan->count; i++) {
		struct action *action = plan->actions[pass->ascends ? plan->count - 1 - i : i];
		const int r = action->conflict ? 0 : pass->run(self, action);
		if (r < 0)
			return reterr_set(
				err, r, "'%.300s': %s",
				undo_show(plan->subject, action->old_path, shown),
				r == -EDQUOT
					? "it would exceed the quota: delete files, or raise the quota with `protofs config set MNT quota=SIZE`"
					: strerror(-r));
		if (pass->run == take_slot)
			progress_at(i + 1);
	}
	const int r = undo_records_flush(&self->records);
	return r < 0 ? reterr_set(err, r, "a record cannot be stored: %s", strerror(-r)) : 0;
}

int undo_sync(const struct undo_plan *plan, struct reterr *err)
{
	CLEANUP(fd_close)
	int top = openat(plan->files.top, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	return top >= 0 && fsync(top) == 0
		       ? 0
		       : reterr_set(err, -errno, "the changes are not durable: %s",
				    strerror(errno));
}

int undo_apply(struct undo_plan *plan, bool removes, struct reterr *err)
{
	struct applying self = {.plan = plan, .records.plan = plan, .removes = removes};
	int r = 0;

	progress_begin_count("undoing", "files", plan->count);
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(passes); i++)
		r = run_pass(&self, &passes[i], err);
	progress_end();
	undo_records_done(&self.records);
	return r < 0 ? r : undo_sync(plan, err);
}
