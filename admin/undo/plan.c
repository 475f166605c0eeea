/* Makes an action for each node that the selection has changed, and checks its name against the present. */
#include "admin/undo/plan_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/export/selection.h"
#include "admin/history/use.h"
#include "admin/target/mount.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/os/dir_iter.h"

void undo_plan_done(struct undo_plan *plan)
{
	for (size_t i = 0; i < plan->all.count; i++) {
		free(plan->all.items[i]->path);
		free(plan->all.items[i]->old_path);
		free(plan->all.items[i]);
	}
	for (size_t i = 0; i < plan->copies.count; i++)
		free(plan->copies.items[i]);
	free((void *)plan->copies.items);
	free((void *)plan->all.items);
	free((void *)plan->actions);
	trace_done(&plan->trace);
	undo_files_done(&plan->files);
	*plan = (struct undo_plan){
		.subject = plan->subject, .changes = plan->changes, .options = plan->options};
}

/* Gives NODE an action that does nothing yet. */
[[nodiscard]] static int add_action(struct undo_plan *plan, struct trace_node *node)
{
	char now[PATH_MAX], before[PATH_MAX];
	struct action *action = calloc(1, sizeof(*action));

	if (!action || ARRAY_APPEND(&plan->all, items, action) < 0) {
		free(action);
		return -ENOMEM;
	}
	if (!trace_path(node->slot, TRACE_NOW, now))
		return -ENAMETOOLONG;
	const bool has_old_path =
		trace_path(node->old ? node->old : node->slot, TRACE_BEFORE, before);
	action->node = node;
	action->path = strdup(now);
	action->old_path = strdup(has_old_path ? before : now);
	node->action = action;
	if (!has_old_path) /* another step has moved the old directory into this one */
		action_refuse(action, CONFLICT_CHANGED, nullptr);
	return action->path && action->old_path ? 0 : -ENOMEM;
}

/* ---- New files ------------------------------------------------------------------------------- */

/* Adds a node for each entry that the journal has not listed. An unreadable directory stays. */
[[nodiscard]] static int expand(struct undo_plan *plan, struct trace_node *node)
{
	CLEANUP(dir_iter_close) struct dir_iter iter = {};
	const char *name;
	struct stat st;

	const int at = undo_files_at(&plan->files, node->action->path, &name);
	int r = at < 0 ? at : dir_iter_open(at, name, &iter);
	while (dir_iter_next(&iter, &r)) {
		if (strlen(node->action->path) + 1 + strlen(iter.name) >= PATH_MAX) {
			action_refuse(node->action, CONFLICT_NOT_KEPT, nullptr);
			continue;
		}
		struct slot *slot = trace_slot(&plan->trace, node, slice_of_text(iter.name));
		if (!slot)
			return -ENOMEM;
		if (slot->node || fstatat(iter.fd, iter.name, &st, AT_SYMLINK_NOFOLLOW) < 0)
			continue;
		if (!trace_occupant(&plan->trace, slot, st.st_mode))
			return -ENOMEM;
	}
	if (r < 0 && node_is_new(node))
		node->action->name = NAME_SPARED;
	return 0;
}

static void plan_new(struct undo_plan *plan, struct action *action, const struct stat *present)
{
	const struct trace_node *node = action->node;

	action->by = node->foreign;
	const bool has_work = node->foreign || node->is_tangled ||
			      plan_has_later_work(plan, action, present, &action->by);
	action->name = has_work ? NAME_SPARED : NAME_GOES;
}

static void spare_directories(const struct trace_node *node, const struct change *by)
{
	for (const struct trace_node *above = node->slot->directory;
	     above->action && above->action->name == NAME_GOES; above = above->slot->directory) {
		above->action->name = NAME_SPARED;
		above->action->by = by;
	}
}

/* A new directory stays if anything in it does, or returns to it. */
static void spare_occupied(struct undo_plan *plan)
{
	for (const struct trace_node *node = plan->trace.top.next; node; node = node->next) {
		const struct action *action = node->action;
		if (!node->is_gone &&
		    !(action && (action->name == NAME_GOES || action->name == NAME_MOVES)))
			spare_directories(node, action && action->by ? action->by : node->made);
		if (action && action_places(action))
			spare_directories(&(struct trace_node){.slot = node->old}, node->made);
	}
}

/* ---- Old files ------------------------------------------------------------------------------- */

static bool is_kept(struct undo_plan *plan, const struct change *removal, struct stat *ret)
{
	char name[PATH_MAX];

	*ret = (struct stat){
		.st_mode = removal->mode, .st_uid = removal->owner, .st_gid = removal->group};
	if (S_ISDIR(removal->mode) &&
	    (!(removal->flags & JOURNAL_KEPT) || inventory_is_record(removal->path)))
		return true;
	if (!change_is_of_record(removal))
		return fstatat(plan->files.kept, undo_kept_name(removal, name), ret,
			       AT_SYMLINK_NOFOLLOW) == 0;
	(void)snprintf(name, sizeof(name), "atoms/%s", (const char *)removal->data.data);
	return faccessat(target_mount_of(plan->subject->target)->top, name, F_OK, 0) == 0 ||
	       errno != ENOENT;
}

/* RET describes the victim. */
static void plan_gone(struct undo_plan *plan, struct action *action, struct stat *ret)
{
	const struct trace_node *node = action->node;

	action->name = NAME_RETURNS;
	if (!node->selected || node->foreign || node->is_tangled)
		action_refuse(action, CONFLICT_CHANGED,
			      node->foreign ? node->foreign : node->removal);
	if (!is_kept(plan, node->removal, ret))
		action_refuse(action, CONFLICT_NOT_KEPT, nullptr);
}

/* Returns false if the node is not where the journal has left it. */
static bool find_present(struct undo_plan *plan, struct action *action, struct stat *ret)
{
	const struct trace_node *node = action->node;

	const int r = undo_files_stat(&plan->files, action->path, ret);
	if (r == -EACCES) { /* as after chmod -R 644, which the undo itself is going to repair */
		*ret = (struct stat){};
		return true;
	}
	return r == 0 && (node->inode == 0 || !node->slot ||
			  undo_files_is(&plan->files, action->path, ret, node->inode));
}

/* A directory that was made again gets its old attributes, unless somebody else has made it. */
static bool was_remade(const struct trace_node *node)
{
	return node->former && node->selected && node->filled &&
	       (node->is_filled_by_selection || step_undoes(node->filled->step));
}

/* The selection has changed a file by a name that is gone, and is not to return. Another name has that file. */
static bool lives_elsewhere(const struct trace_node *node)
{
	return node->is_gone && node->is_touched && node->removal->flags & JOURNAL_LINKED &&
	       (node_is_new(node) || !node->selected);
}

/* The selection has changed something below this directory, at a path that is too long for the journal. */
static bool has_lost_changes(const struct trace_node *node)
{
	return S_ISDIR(node->mode) && node->is_written;
}

static bool needs_action(const struct undo_plan *plan, const struct trace_node *node)
{
	if (has_lost_changes(node))
		return true;
	if (node->is_scratch && node->is_gone &&
	    (plan->options.skips_scratch || !node->removal->is_selected))
		return false;
	if (node_is_new(node))
		return !node->is_gone || lives_elsewhere(node);
	return node->is_touched || node->is_filled_by_selection || was_remade(node) ||
	       (node->selected && (node->is_gone || node->slot != node->old));
}

[[nodiscard]] static int plan_node(struct undo_plan *plan, struct trace_node *node)
{
	struct stat st = {};

	const int r = add_action(plan, node);
	if (r < 0)
		return r;
	struct action *action = node->action;
	if (has_lost_changes(node))
		action_refuse(action, CONFLICT_NOT_KEPT, nullptr);
	if (lives_elsewhere(node) && is_kept(plan, node->removal, &st) && st.st_nlink > 0) {
		action->is_nameless = true;
	} else if (node->is_gone && node_is_new(node)) {
		return 0;
	} else if (node->is_gone) {
		plan_gone(plan, action, &st);
	} else if (!find_present(plan, action, &st)) {
		if (!node_is_new(node))
			action_refuse(action, CONFLICT_CHANGED, nullptr);
		return 0;
	} else if (node_is_new(node)) {
		plan_new(plan, action, &st);
	} else if (node->slot != node->old) {
		action->name = NAME_MOVES;
		if (node->foreign || node->is_tangled)
			action_refuse(action, CONFLICT_CHANGED, node->foreign);
	}
	if (!node_is_new(node) || (node->made && node->made->flags & JOURNAL_LINKED))
		plan_file(plan, action, &st, was_remade(node));
	return S_ISDIR(st.st_mode) && !node->is_gone && node->is_filled_by_selection
		       ? expand(plan, node)
		       : 0;
}

/* ---- The slots to which files return --------------------------------------------------------- */

/* Whether the file at PATH is as good as the victim of ACTION. */
static bool is_back(struct undo_plan *plan, const struct action *action, const char *path,
		    const struct stat *there)
{
	const struct change *removal = action->node->removal;
	char name[KEPT_NAME_SIZE];
	struct stat kept;

	if (action->name != NAME_RETURNS ||
	    (there->st_mode & S_IFMT) != (action->node->mode & S_IFMT))
		return false;
	if (!S_ISREG(there->st_mode) || action_alters_file(action) || change_is_of_record(removal))
		return S_ISDIR(there->st_mode);
	CLEANUP(fd_close)
	int victim = openat(plan->files.kept, undo_kept_name(removal, name), O_RDONLY | O_CLOEXEC);
	CLEANUP(fd_close) int present = undo_files_open_path(&plan->files, path, O_RDONLY);
	return victim >= 0 && present >= 0 && fstat(victim, &kept) == 0 &&
	       kept.st_size == there->st_size && kept.st_mode == there->st_mode &&
	       kept.st_uid == there->st_uid && kept.st_gid == there->st_gid && kept.st_nlink == 0 &&
	       flistxattr(victim, nullptr, 0) == 0 && flistxattr(present, nullptr, 0) == 0 &&
	       undo_same_bytes(victim, present, (uint64_t)kept.st_size);
}

static void mark_replaced(struct undo_plan *plan, const struct trace_node *directory)
{
	for (const struct trace_node *node = plan->trace.top.next; node; node = node->next) {
		const struct trace_node *above = node;
		while (above->slot && above != directory)
			above = above->slot->directory;
		if (above == directory && node->action && node->action->name == NAME_GOES)
			node->action->name = NAME_REPLACED;
	}
}

/* The node that the selection had put into SLOT, and that another step has taken away. Or nullptr. */
static const struct trace_node *taken_from(const struct slot *slot)
{
	const struct trace_node *ghost = slot->ghosts[1];

	return ghost && ghost->placed == slot && ghost->foreign &&
			       !step_undoes(ghost->foreign->step)
		       ? ghost
		       : nullptr;
}

/* The change that has put a file into SLOT, if the journal knows it. */
static const struct change *filler_of(const struct slot *slot)
{
	const struct trace_node *occupant = slot->node;

	if (occupant && occupant->action && occupant->action->by)
		return occupant->action->by;
	return occupant && occupant->made ? occupant->made : slot->directory->filled;
}

static void claim_slot(struct undo_plan *plan, struct action *action)
{
	struct slot *slot = action->node->old;
	const struct trace_node *occupant = slot->node;
	struct action *other = occupant ? occupant->action : nullptr;
	char path[PATH_MAX];
	struct stat there;

	if (slot->claimant)
		action_refuse(action, CONFLICT_IN_THE_WAY, action->node->made);
	slot->claimant = action->node;
	const int r = slot->directory->is_gone || !trace_path(slot, TRACE_NOW, path)
			      ? -ENOENT
			      : undo_files_stat(&plan->files, path, &there);
	if (other && other->name == NAME_MOVES)
		return;
	if (other && action_takes_away(other)) {
		action->replaces = true;
		other->name = NAME_REPLACED;
		if (S_ISDIR(occupant->mode))
			mark_replaced(plan, occupant);
		else if (r == 0 && is_back(plan, action, path, &there))
			action->is_equal = other->is_equal = true;
		return;
	}
	if (r == 0 && is_back(plan, action, path, &there)) {
		*action = (struct action){
			.node = action->node, .path = action->path, .old_path = action->old_path};
		action->node->is_gone = false;
		action->node->slot = slot;
	} else if (r == 0 && slot->saved && !other) {
		action_refuse(action, CONFLICT_CHANGED, slot->saved);
	} else if (r == 0) {
		action_refuse(action, other ? CONFLICT_CHANGED : CONFLICT_IN_THE_WAY,
			      filler_of(slot));
	} else if (taken_from(slot)) {
		action_refuse(action, CONFLICT_CHANGED, taken_from(slot)->foreign);
	}
}

/* A file needs its directory, even if another step has removed that. */
[[nodiscard]] static int need_directory(struct undo_plan *plan, const struct action *action)
{
	struct trace_node *directory = action->node->old->directory;
	struct stat st;

	if (!directory->is_gone || directory->action)
		return 0;
	if (!directory->old)
		directory->old = directory->slot;
	const int r = add_action(plan, directory);
	if (r == 0) {
		directory->action->name = NAME_RETURNS;
		directory->action->is_implied = true;
		(void)is_kept(plan, directory->removal, &st);
		plan_file(plan, directory->action, &st, false);
	}
	return r;
}

/* ---- Obstacles ------------------------------------------------------------------------------- */

static bool may_change_names(struct undo_plan *plan, const struct slot *slot)
{
	char path[PATH_MAX];
	const char *name;
	struct stat st;

	const int at = slot->directory->is_gone || !trace_path(slot, TRACE_NOW, path)
			       ? -ENOENT
			       : undo_files_at(&plan->files, path, &name);
	return at < 0 || (fstat(at, &st) == 0 && st.st_uid == geteuid()) ||
	       faccessat(at, ".", W_OK | X_OK, AT_EACCESS) == 0 || errno != EACCES;
}

/* As journal_concerns(). The mount's owner owns the directory of the victims. */
static bool may_take(const struct undo_plan *plan, const struct change *removal)
{
	struct stat kept;

	return S_ISDIR(removal->mode) || removal->step->uid == geteuid() ||
	       removal->owner == geteuid() || !plan->subject->mount.allow_other ||
	       (fstat(plan->files.kept, &kept) == 0 && kept.st_uid == geteuid());
}

static void check_obstacles(struct undo_plan *plan, struct action *action)
{
	const struct trace_node *node = action->node;
	char whole[2 * PATH_MAX];

	if (geteuid() != 0 && ((action->name == NAME_RETURNS && !may_take(plan, node->removal)) ||
			       (action_places(action) && !may_change_names(plan, node->old)) ||
			       ((action->name == NAME_MOVES || action_takes_away(action)) &&
				!may_change_names(plan, node->slot))))
		action_refuse(action, CONFLICT_DENIED, nullptr);
	if (plan->options.forces || node->is_gone || S_ISDIR(node->mode) ||
	    !(action->restores_contents || action_takes_away(action)))
		return;
	(void)snprintf(whole, sizeof(whole), "%s/%s", plan->subject->mount.mountpoint,
		       action->path);
	const enum use use = inventory_is_record(action->path) ? use_of_record(whole)
			     : S_ISREG(node->mode)             ? use_of_file(whole, nullptr)
							       : USE_NONE;
	if (use == USE_WRITE || use == USE_ELSEWHERE)
		action_refuse(action, CONFLICT_OPEN, nullptr);
}

/* ---- The plan -------------------------------------------------------------------------------- */

static int compare_actions(const void *a, const void *b)
{
	const struct action *left = *(struct action *const *)a, *right = *(struct action *const *)b;
	const int order = selection_order(left->old_path, right->old_path);

	return order ? order : (int)left->name - (int)right->name;
}

[[nodiscard]] static int trace_all(struct undo_plan *plan)
{
	const struct changes *changes = plan->changes;
	int r = 0;

	for (size_t i = 0; r == 0 && i < changes->count; i++) {
		const struct change *change = changes->items[i];
		if (!plan->first && change->is_selected)
			plan->first = change;
		if (plan->first)
			r = trace_add(&plan->trace, change, change->is_selected);
	}
	return r;
}

/* The journal does not list the directories that an interrupted undo has made within a new one. */
[[nodiscard]] static int find_remade(struct undo_plan *plan)
{
	char path[PATH_MAX];
	struct stat st;

	for (struct trace_node *node = plan->trace.top.next; node; node = node->next) {
		struct slot *slot = node->old;
		if (node->is_gone && S_ISDIR(node->mode) && slot && !slot->node &&
		    !slot->directory->is_gone && slot->directory->filled &&
		    trace_path(slot, TRACE_NOW, path) &&
		    undo_files_stat(&plan->files, path, &st) == 0 && S_ISDIR(st.st_mode) &&
		    !trace_occupant(&plan->trace, slot, st.st_mode))
			return -ENOMEM;
	}
	return 0;
}

[[nodiscard]] static int make(struct undo_plan *plan)
{
	int r = trace_all(plan);

	if (r == 0)
		r = find_remade(plan);
	for (struct trace_node *node = &plan->trace.top; r == 0 && node; node = node->next)
		r = needs_action(plan, node) ? plan_node(plan, node) : 0;
	spare_occupied(plan);
	for (size_t i = 0; r == 0 && i < plan->all.count; i++) {
		if (action_places(plan->all.items[i])) {
			claim_slot(plan, plan->all.items[i]);
			r = need_directory(plan, plan->all.items[i]);
		}
	}
	if (r == 0)
		plan_choose_wanted(plan);
	for (size_t i = 0; r == 0 && i < plan->all.count; i++) {
		struct action *action = plan->all.items[i];
		if (!action->is_wanted ||
		    (!action->name && !action->conflict && !action_alters_file(action)))
			continue;
		check_obstacles(plan, action);
		r = ARRAY_APPEND(plan, actions, action);
	}
	SORT(plan->actions, plan->count, compare_actions);
	if (r == 0)
		plan_spread_conflicts(plan);
	return r;
}

int undo_plan_make(struct undo_plan *plan, struct reterr *err)
{
	undo_plan_done(plan);
	int r = undo_files_open(&plan->files, plan->subject);
	if (r == 0)
		r = make(plan);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}

struct undo_counts undo_plan_count(const struct undo_plan *plan)
{
	struct undo_counts counts = {};

	for (size_t i = 0; i < plan->count; i++) {
		const struct action *action = plan->actions[i];
		const uint64_t facts[] = {
			counts.hash,      hash64_of(action->path, strlen(action->path)),
			action->name,     action->restores_contents,
			action->conflict, action->attributes};
		counts.hash = hash64_of(facts, sizeof(facts));
		if (action->conflict)
			counts.conflicts += !action->is_implied;
		else if (action->is_equal)
			continue;
		else if (action->name == NAME_GOES)
			counts.removals++;
		else if (action->name == NAME_SPARED)
			counts.spared++;
		else if (action->name == NAME_REPLACED || action->replaces ||
			 (action->name != NAME_RETURNS && action_alters_file(action)))
			counts.changes++;
		else
			counts.returns++;
	}
	return counts;
}
