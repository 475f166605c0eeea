/* Finds the actions that belong together: those of one name, of a directory, or of a database. */
#include <fcntl.h>
#include <stdio.h>

#include "admin/history/companion.h"
#include "admin/undo/plan_internal.h"
#include "admin/undo/summary.h"
#include "base/fd.h"

/* ---- Companions ------------------------------------------------------------------------------ */

static bool is_binary(int fd)
{
	uint8_t head[COMPANION_HEAD_SIZE];
	size_t size;

	return fd >= 0 && fd_read_at(fd, head, sizeof(head), 0, &size) == 0 &&
	       companion_is_binary((struct slice){head, size});
}

/* Whether the file in SLOT, or the one that returns to it, is binary now or was so before. */
static bool holds_binary(struct undo_plan *plan, const struct slot *slot)
{
	const struct action *action = slot->node ? slot->node->action : nullptr;
	const struct change *kept = slot->claimant                        ? slot->claimant->removal
				    : action && action->restores_contents ? action->contents.copy
									  : nullptr;
	char path[PATH_MAX];
	struct stat st;

	CLEANUP(fd_close)
	int old = kept && S_ISREG(kept->mode) ? openat(plan->files.kept, undo_kept_name(kept, path),
						       O_RDONLY | O_CLOEXEC)
					      : -1;
	if (is_binary(old))
		return true;
	if (!trace_path(slot, TRACE_NOW, path) || undo_files_stat(&plan->files, path, &st) < 0 ||
	    !S_ISREG(st.st_mode))
		return false;
	CLEANUP(fd_close) int now = undo_files_open_path(&plan->files, path, O_RDONLY);
	return is_binary(now);
}

/*
 * Iterates over SLOT and the slots whose names its own extends, from the shortest on. *LENGTH starts as 0.
 * Returns nullptr at the end, or without memory.
 */
static struct slot *next_stem(struct undo_plan *plan, const struct slot *slot, size_t *length)
{
	if (!slot || (*length > 0 && !slot->name[*length]))
		return nullptr;
	*length += 1 + strcspn(slot->name + *length + 1, "-.");
	return trace_slot(&plan->trace, slot->directory,
			  (struct slice){(const uint8_t *)slot->name, *length});
}

struct slot *plan_main_file(struct undo_plan *plan, const struct slot *slot)
{
	struct slot *stem;

	for (size_t length = 0; (stem = next_stem(plan, slot, &length));)
		if (holds_binary(plan, stem))
			return stem;
	return nullptr;
}

static const struct slot *slot_of(const struct action *action)
{
	return action->name == NAME_RETURNS ? action->node->old : action->node->slot;
}

static bool destroys_contents(const struct action *action)
{
	return S_ISREG(action->node->mode) &&
	       (action->restores_contents || action->replaces || action_takes_away(action));
}

/* The first change after the selection that has left NODE with other contents, or nullptr. */
static const struct change *later_write(const struct undo_plan *plan, const struct trace_node *node)
{
	if (!S_ISREG(node->mode) || node->is_gone)
		return nullptr;
	if (node->made && !node->made->is_selected && !step_undoes(node->made->step))
		return node->made;
	if (node->action && node->action->restores_contents && !node->action->conflict)
		return nullptr;
	for (const struct change *change = plan_first_of_inode(plan, node->inode); change;
	     change = change->next_of_inode)
		if (change->kind == JOURNAL_WRITTEN && !change->is_selected &&
		    !step_undoes(change->step))
			return change;
	return nullptr;
}

static void mark_stems(struct undo_plan *plan, const struct slot *slot, const struct change *by)
{
	struct slot *stem;

	for (size_t length = 0; (stem = next_stem(plan, slot, &length));)
		stem->companion = stem->companion ? stem->companion : by;
}

/* A new journal must not stay beside an old database, whatever the user says about new files. */
static void remove_companions(struct undo_plan *plan)
{
	struct slot *stem;

	for (size_t i = 0; i < plan->count; i++) {
		struct action *action = plan->actions[i];
		for (size_t length = 0; action->name == NAME_GOES && S_ISREG(action->node->mode) &&
					(stem = next_stem(plan, action->node->slot, &length));) {
			const struct trace_node *main = stem->claimant ? stem->claimant
								       : stem->node;
			if (main && main->action && main->action->is_wanted &&
			    (main->action->restores_contents ||
			     (main->action->replaces && !main->action->is_equal)) &&
			    holds_binary(plan, stem)) {
				action->name = NAME_REPLACED;
				action->is_companion = true;
			}
		}
	}
}

/* A database and its journal return together or not at all. */
static void check_companions(struct undo_plan *plan)
{
	bool destroys = false;
	struct slot *stem;

	for (size_t i = 0; i < plan->count; i++) {
		const struct action *action = plan->actions[i];
		destroys |= destroys_contents(action);
		if (action->conflict && S_ISREG(action->node->mode))
			mark_stems(plan, slot_of(action), action->by ? action->by : plan->first);
	}
	for (const struct trace_node *node = plan->trace.top.next; destroys && node;
	     node = node->next) {
		const struct change *by = later_write(plan, node);
		if (by)
			mark_stems(plan, node->slot, by);
	}
	for (size_t i = 0; destroys && i < plan->count; i++) {
		struct action *action = plan->actions[i];
		for (size_t length = 0; destroys_contents(action) && !action->conflict &&
					(stem = next_stem(plan, slot_of(action), &length));)
			if (stem->companion && holds_binary(plan, stem))
				action_refuse(action, CONFLICT_COMPANION,
					      stem->companion->is_selected ? nullptr
									   : stem->companion);
	}
}

/* ---- Dependencies ---------------------------------------------------------------------------- */

/* The actions without which that of a node that returns cannot be done. Either may be nullptr. */
static void find_needed(const struct action *action, struct action *ret[static 2])
{
	const struct slot *slot = action->node->old;

	ret[0] = ret[1] = nullptr;
	if (!action_places(action))
		return;
	if (slot->directory->is_gone)
		ret[0] = slot->directory->action;
	if (slot->node && slot->node->action &&
	    (slot->node->action->name == NAME_MOVES || slot->node->action->name == NAME_REPLACED))
		ret[1] = slot->node->action;
}

/* The action for whose sake that of a new node is done, or nullptr. */
static struct action *find_cause(const struct action *action)
{
	const struct slot *slot = action->node->slot;

	if (action->name != NAME_REPLACED)
		return nullptr;
	return slot->claimant ? slot->claimant->action : slot->directory->action;
}

static bool inherit_conflict(struct action *action, const struct action *from)
{
	if (!action || !from || action->conflict || !from->conflict)
		return false;
	action_refuse(action, from->conflict, from->by);
	action->is_implied = from->is_wanted; /* otherwise no other line names the conflict */
	return true;
}

void plan_spread_conflicts(struct undo_plan *plan)
{
	struct action *needed[2];

	/* A directory that returns only for the sake of its contents can have a conflict of its own. */
	for (size_t i = 0; i < plan->count; i++)
		plan->actions[i]->is_implied &= !plan->actions[i]->conflict;
	remove_companions(plan);
	check_companions(plan);
	for (bool has_spread = true; has_spread;) {
		has_spread = false;
		for (size_t i = 0; i < plan->count; i++) {
			struct action *action = plan->actions[i];
			find_needed(action, needed);
			has_spread |= inherit_conflict(action, needed[0]);
			has_spread |= inherit_conflict(action, needed[1]);
			has_spread |= inherit_conflict(action, find_cause(action));
			has_spread |= inherit_conflict(find_cause(action), action);
		}
	}
}

/* ---- Paths ----------------------------------------------------------------------------------- */

static bool is_asked_for(const struct undo_plan *plan, const struct action *action)
{
	if (action->is_implied || action->name == NAME_REPLACED)
		return false;
	if (plan->options.only_missing && (action->name != NAME_RETURNS || action->node->old->node))
		return false;
	return !plan->options.is_limited || summary_is_named(plan->subject, action->old_path) ||
	       (!action->node->is_gone && summary_is_named(plan->subject, action->path));
}

static bool want(struct action *action)
{
	if (!action || action->is_wanted)
		return false;
	action->is_wanted = true;
	return true;
}

static void want_companions(struct undo_plan *plan)
{
	struct slot *stem;

	for (int pass = 0; pass < 2; pass++) {
		for (size_t i = 0; i < plan->all.count; i++) {
			struct action *action = plan->all.items[i];
			if (!S_ISREG(action->node->mode) || action->is_wanted != (pass == 0) ||
			    (plan->options.only_missing && action->name != NAME_RETURNS))
				continue;
			for (size_t length = 0;
			     (stem = next_stem(plan, slot_of(action), &length));) {
				if (pass == 0)
					stem->is_wanted = true;
				else if (stem->is_wanted && holds_binary(plan, stem))
					action->is_wanted = true;
			}
		}
	}
}

void plan_choose_wanted(struct undo_plan *plan)
{
	struct action *needed[2];

	for (size_t i = 0; i < plan->all.count; i++)
		plan->all.items[i]->is_wanted = is_asked_for(plan, plan->all.items[i]);
	if (plan->options.is_limited)
		want_companions(plan);
	for (bool has_grown = true; has_grown;) {
		has_grown = false;
		for (size_t i = 0; i < plan->all.count; i++) {
			struct action *action = plan->all.items[i];
			const struct action *cause = find_cause(action);
			if (cause && cause->is_wanted)
				has_grown |= want(action);
			if (!action->is_wanted)
				continue;
			find_needed(action, needed);
			has_grown |= want(needed[0]);
			has_grown |= want(needed[1]);
		}
	}
}
