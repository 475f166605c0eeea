/* Plans the contents and attributes of one file, from the changes of its inode. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/history/moment.h"
#include "admin/undo/plan_internal.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "fs/update/links.h"
#include "tree/acl.h"

/* An entry stands for the writes of a second. */
constexpr int64_t UNLISTED_NS = 2 * (int64_t)SECOND_NS;

const struct change *plan_first_of_inode(const struct undo_plan *plan, uint64_t inode)
{
	const struct change *change = changes_first_of_inode(plan->changes, inode);

	while (change && change->cursor.number < plan->first->cursor.number)
		change = change->next_of_inode;
	return change;
}

/* The changes of one aspect of a file. Each is nullptr if there is none. */
struct aspect {
	const struct change *first;   /* that is selected */
	const struct change *foreign; /* the first other one after that */
	bool is_tangled;              /* a selected one follows FOREIGN */
	bool has_only_undos;          /* all others after FIRST come from undo or revert */
};

/* FLAG selects among the changes of attributes. With IS_NEW, the file's creation counts as the first. */
static struct aspect aspect_of(const struct change *change, enum journal_kind kind, uint32_t flag,
			       bool is_new)
{
	struct aspect aspect = {.has_only_undos = true};

	for (; change; change = change->next_of_inode) {
		if (change->kind != kind || (flag && !(change->flags & flag)))
			continue;
		if (change->is_selected) {
			aspect.first = aspect.first ? aspect.first : change;
			aspect.is_tangled |= aspect.foreign != nullptr;
		} else if (aspect.first || is_new) {
			aspect.foreign = aspect.foreign ? aspect.foreign : change;
			aspect.has_only_undos &= step_undoes(change->step);
		}
	}
	return aspect;
}

/* Whether the file has changed after all that this user can see. A rename alone changes only the ctime. */
static bool has_unseen_change(const struct undo_plan *plan, const struct trace_node *node,
			      const struct stat *st)
{
	const uint64_t inode = node->inode ? node->inode : st->st_ino;
	int64_t seen_ns = node->made ? node->made->time_ns : 0;

	for (const struct change *change = plan_first_of_inode(plan, inode); change;
	     change = change->next_of_inode)
		seen_ns = change->time_ns > seen_ns ? change->time_ns : seen_ns;
	return moment_ns_of(st->st_ctim) > seen_ns + UNLISTED_NS &&
	       (node->inode == 0 || moment_ns_of(st->st_mtim) > seen_ns + UNLISTED_NS);
}

/* ---- Contents -------------------------------------------------------------------------------- */

[[nodiscard]] static int open_node(struct undo_plan *plan, const struct action *action)
{
	char name[KEPT_NAME_SIZE];

	if (!action->node->is_gone)
		return undo_files_open_path(&plan->files, action->path, O_RDONLY);
	const int fd = openat(plan->files.kept, undo_kept_name(action->node->removal, name),
			      O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Whether the open file OWN, which has SIZE bytes, begins as VERSION does. */
static bool begins_as(const struct undo_plan *plan, int own, uint64_t size,
		      const struct version_of *version)
{
	if (version->is_lost || size > version->size)
		return false;
	if (!version->copy || size == 0)
		return true;
	CLEANUP(fd_close) int fd = undo_version_open(&plan->files, version, own);
	return fd >= 0 && own >= 0 && undo_same_bytes(fd, own, size);
}

static bool equals(const struct undo_plan *plan, int own, uint64_t size,
		   const struct version_of *version)
{
	return size == version->size && begins_as(plan, own, size, version);
}

static void plan_contents(struct undo_plan *plan, struct action *action,
			  const struct change *changes, const struct stat *st)
{
	const struct aspect writes = aspect_of(changes, JOURNAL_WRITTEN, 0, false);
	const uint64_t size = (uint64_t)st->st_size;
	char name[KEPT_NAME_SIZE];

	if (!writes.first)
		return;
	const struct version_of before = undo_version_before(writes.first);
	const struct version_of after = undo_version_before(writes.foreign);
	CLEANUP(fd_close) int own = open_node(plan, action);
	if (st->st_ino != 0 && equals(plan, own, size, &before))
		return;
	if (writes.foreign && writes.foreign->step->is_routine && !writes.first->step->is_routine &&
	    writes.first->flags == 0 &&
	    action->name == NAME_STAYS) { /* a shell's history has gone on */
		action->name = NAME_SPARED;
		action->by = writes.foreign;
		return;
	}
	action->restores_contents = true;
	action->contents = before;
	const bool was_interrupted = writes.has_only_undos && begins_as(plan, own, size, &before);
	if (writes.foreign && !was_interrupted &&
	    (writes.is_tangled || !equals(plan, own, size, &after)))
		action_refuse(action, CONFLICT_CHANGED, writes.foreign);
	if (before.is_lost ||
	    (before.copy &&
	     faccessat(plan->files.kept, undo_kept_name(before.copy, name), F_OK, 0) < 0))
		action_refuse(action, CONFLICT_NOT_KEPT, nullptr);
	if (!action->node->is_gone && has_unseen_change(plan, action->node, st))
		action_refuse(action, CONFLICT_CHANGED, nullptr);
	if (geteuid() != 0 && st->st_ino != 0 && st->st_uid != geteuid() &&
	    (own < 0 || faccessat(own, "", W_OK, AT_EACCESS | AT_EMPTY_PATH) < 0))
		action_refuse(action, CONFLICT_DENIED, nullptr);
}

/* Whether the selection has removed as many names of an inode as it has added. */
static bool regains_name(const struct change *change)
{
	int added = 0;

	for (; change; change = change->next_of_inode)
		if (change->is_selected)
			added +=
				(change->kind == JOURNAL_ADDED) - (change->kind == JOURNAL_REMOVED);
	return added <= 0;
}

bool plan_has_later_work(struct undo_plan *plan, const struct action *action,
			 const struct stat *present, const struct change **ret_by)
{
	const struct trace_node *node = action->node;
	const struct change *changes =
		plan_first_of_inode(plan, node->inode ? node->inode : present->st_ino);

	/* Another name keeps the file. The work in a directory has nodes of its own. */
	if (S_ISDIR(node->mode) || (node->made->flags & JOURNAL_LINKED &&
				    (present->st_nlink > 1 || regains_name(changes))))
		return false;
	const struct aspect writes = aspect_of(changes, JOURNAL_WRITTEN, 0, true);
	const struct aspect modes = aspect_of(changes, JOURNAL_ATTRIBUTES, JOURNAL_MODE, true);
	const struct aspect owners = aspect_of(changes, JOURNAL_ATTRIBUTES, JOURNAL_OWNER, true);
	if (writes.foreign) {
		const struct version_of after = undo_version_before(writes.foreign);
		CLEANUP(fd_close) int own = open_node(plan, action);
		if (writes.is_tangled || !equals(plan, own, (uint64_t)present->st_size, &after))
			*ret_by = writes.foreign;
	}
	if (modes.foreign && !S_ISLNK(node->mode) && modes.foreign->mode != present->st_mode)
		*ret_by = modes.foreign;
	if (owners.foreign &&
	    (owners.foreign->owner != present->st_uid || owners.foreign->group != present->st_gid))
		*ret_by = owners.foreign;
	return *ret_by || has_unseen_change(plan, node, present);
}

/* ---- Attributes ------------------------------------------------------------------------------ */

static uint32_t mode_of(const struct change *change)
{
	return change_is_of_record(change) ? links_record_mode(change->mode) : change->mode;
}

static bool has_value(const struct change *change, uint32_t flag, const struct stat *st)
{
	if (flag == JOURNAL_MODE)
		return mode_of(change) == st->st_mode;
	if (flag == JOURNAL_OWNER)
		return change->owner == st->st_uid && change->group == st->st_gid;
	return change->mtime_ns == moment_ns_of(st->st_mtim);
}

static void take_value(struct action *action, const struct change *change, uint32_t flags)
{
	action->attributes |= flags;
	if (flags & JOURNAL_MODE)
		action->mode = mode_of(change);
	if (flags & JOURNAL_OWNER) {
		action->owner = change->owner;
		action->group = change->group;
	}
	if (flags & JOURNAL_MTIME)
		action->mtime_ns = change->mtime_ns;
}

/* ST is zeroed if it is unknown. A time gives way to any later change, and conflicts with none. */
static void plan_attribute(struct action *action, const struct change *changes, uint32_t flag,
			   const struct stat *st)
{
	const struct aspect aspect = aspect_of(changes, JOURNAL_ATTRIBUTES, flag, false);
	const bool is_made_anew =
		action->node->is_gone &&
		(S_ISDIR(action->node->mode) || change_is_of_record(action->node->removal));

	if (!aspect.first || (!is_made_anew && has_value(aspect.first, flag, st)))
		return;
	const bool has_changed = aspect.foreign && !step_undoes(aspect.foreign->step) &&
				 (aspect.is_tangled || !has_value(aspect.foreign, flag, st));
	if (flag == JOURNAL_MTIME && (has_changed || (S_ISDIR(st->st_mode) && !is_made_anew) ||
				      !undo_version_before(changes).is_present))
		return;
	take_value(action, aspect.first, flag);
	if (has_changed)
		action_refuse(action, CONFLICT_CHANGED, aspect.foreign);
	if (geteuid() != 0 && st->st_ino != 0 &&
	    (st->st_uid != geteuid() || (flag == JOURNAL_OWNER && action->owner != geteuid())))
		action_refuse(action, CONFLICT_DENIED, nullptr);
}

static bool is_same_xattr(const struct change *a, const struct change *b)
{
	return b->kind == JOURNAL_XATTR &&
	       strcmp((const char *)a->data.data, (const char *)b->data.data) == 0;
}

bool plan_restores_xattr(const struct undo_plan *plan, const struct change *change)
{
	if (change->kind != JOURNAL_XATTR || !change->is_selected)
		return false;
	for (const struct change *other = plan_first_of_inode(plan, change->inode); other != change;
	     other = other->next_of_inode)
		if (other->is_selected && is_same_xattr(change, other))
			return false;
	return true;
}

/* Whether the file of ACTION has the attribute as it was before CHANGE. */
static bool has_xattr(const struct undo_plan *plan, const struct action *action,
		      const struct change *change)
{
	const struct slice old = change_xattr_value(change);
	char path[2 * PATH_MAX], value[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", plan->subject->mount.mountpoint, action->path);
	if (action->is_nameless)
		(void)snprintf(path, sizeof(path), "%s/" JOURNAL_KEPT_PATH "/%s",
			       plan->subject->mount.mountpoint,
			       undo_kept_name(action->node->removal, value));
	const ssize_t size = lgetxattr(path, (const char *)change->data.data, value, sizeof(value));
	if ((action->node->is_gone && !action->is_nameless) || change->flags & JOURNAL_LOST)
		return false;
	return change->flags & JOURNAL_EXISTED
		       ? (size_t)size == old.size && memcmp(value, old.data, old.size) == 0
		       : size < 0 && errno == ENODATA;
}

/* An ACL also changes the mode. */
static void plan_xattr(const struct undo_plan *plan, struct action *action,
		       const struct change *change, const struct stat *st)
{
	const struct change *foreign = change->next_of_inode;

	if (has_xattr(plan, action, change))
		return;
	action->restores_xattrs = true;
	if (change->flags & JOURNAL_LOST)
		action_refuse(action, CONFLICT_NOT_KEPT, nullptr);
	while (foreign && (foreign->is_selected || !is_same_xattr(change, foreign)))
		foreign = foreign->next_of_inode;
	if (foreign && !step_undoes(foreign->step) && !has_xattr(plan, action, foreign))
		action_refuse(action, CONFLICT_CHANGED, foreign);
	if (strcmp((const char *)change->data.data, ACL_ACCESS) == 0 &&
	    !(action->attributes & JOURNAL_MODE) && change->mode != st->st_mode)
		take_value(action, change, JOURNAL_MODE);
}

static bool has_changed_xattr(const struct change *change, const char *name)
{
	for (; change; change = change->next_of_inode)
		if (change->is_selected && change->kind == JOURNAL_XATTR &&
		    strcmp((const char *)change->data.data, name) == 0)
			return true;
	return false;
}

/* Whether a directory that was made again lacks extended attributes of the one that REMOVAL has kept. */
static bool lacks_xattrs(const struct undo_plan *plan, const struct action *action,
			 const struct change *removal, const struct change *changes)
{
	CLEANUP(export_entry_done) struct export_entry old = {};
	char path[2 * PATH_MAX];
	bool lacks = false;

	if (undo_kept_xattrs(&plan->files, removal, &old) < 0)
		return false;
	(void)snprintf(path, sizeof(path), "%s/%s", plan->subject->mount.mountpoint, action->path);
	for (size_t i = 0; i < old.xattr_count; i++)
		lacks |= !has_changed_xattr(changes, old.xattrs[i].name) &&
			 lgetxattr(path, old.xattrs[i].name, nullptr, 0) !=
				 (ssize_t)old.xattrs[i].value.size;
	return lacks;
}

void plan_file(struct undo_plan *plan, struct action *action, const struct stat *present,
	       bool was_remade)
{
	static const uint32_t flags[] = {JOURNAL_MODE, JOURNAL_OWNER, JOURNAL_MTIME};
	const struct trace_node *node = action->node;
	const struct change *removal = was_remade ? node->former : node->removal;
	const struct change *changes =
		plan_first_of_inode(plan, removal ? removal->inode : node->inode);

	invariant(removal || !(node->is_gone || was_remade));
	if (node->is_gone && (S_ISDIR(node->mode) || change_is_of_record(removal)))
		take_value(action, removal, JOURNAL_MODE | JOURNAL_OWNER | JOURNAL_MTIME);
	for (size_t i = 0; i < ARRAY_SIZE(flags); i++) {
		const bool is_changed =
			aspect_of(changes, JOURNAL_ATTRIBUTES, flags[i], false).first;
		if (was_remade && !is_changed && flags[i] != JOURNAL_MTIME &&
		    !has_value(removal, flags[i], present) &&
		    (flags[i] == JOURNAL_MODE || geteuid() == 0))
			take_value(action, removal, flags[i]);
		plan_attribute(action, changes, flags[i], present);
	}
	action->history = changes;
	if (was_remade && lacks_xattrs(plan, action, removal, changes))
		action->restores_xattrs = action->copies_xattrs = true;
	if (S_ISREG(node->mode))
		plan_contents(plan, action, changes, present);
	for (const struct change *change = changes; change; change = change->next_of_inode)
		if (plan_restores_xattr(plan, change))
			plan_xattr(plan, action, change, present);
}
