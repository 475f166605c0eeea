/* Turns the picks into a selection of changes, and that into a plan. */
#include <stdio.h>

#include "admin/history/companion.h"
#include "admin/undo/plan_internal.h"
#include "admin/undo/rewind.h"

/* ---- The selection --------------------------------------------------------------------------- */

const struct pick *rewind_oldest_pick(const struct rewind *self)
{
	const struct pick *oldest = self->picks;

	for (size_t i = 1; i < self->revert->subject->count; i++) {
		const struct change *cut = self->picks[i].cut;
		if (cut && (!oldest->cut || cut->cursor.number < oldest->cut->cursor.number))
			oldest = &self->picks[i];
	}
	return oldest;
}

/* The pick of the path that the user has named, and in which CHANGE lies. Or nullptr. */
static const struct pick *named_pick(const struct rewind *self, const struct change *change)
{
	const struct subject *subject = self->revert->subject;
	const struct subject_path *of = subject_find(subject, change->path);

	return of ? &self->picks[of - subject->paths] : nullptr;
}

static bool follows_cut(const struct pick *pick, const struct change *change)
{
	return pick && pick->cut && change->cursor.number >= pick->cut->cursor.number &&
	       (pick->is_whole || change->step->command == pick->cut->step->command);
}

/* Whether CHANGE precedes the cut, but belongs to it, as the write of a journal does to that of its database. */
static bool prepares_cut(const struct pick *pick, const struct change *change)
{
	const struct change *cut = pick->cut;

	return cut && !pick->is_directory && change->step == cut->step &&
	       change->cursor.number > pick->floor && !S_ISDIR(change->mode) &&
	       (companion_extends(cut->path, change->path) ||
		companion_extends(change->path, cut->path));
}

/* Whether the file that leaves its name in CHANGE was made for a save, as those of sed and SQLite are. */
static bool is_temporary(const struct rewind *self, const struct pick *pick,
			 const struct change *first, const struct change *change)
{
	const struct subject_path *of = subject_find(self->revert->subject, change->path);

	if (first->is_selected || first->kind != JOURNAL_ADDED || S_ISDIR(first->mode) ||
	    strcmp(first->path, change->path) != 0 ||
	    !steps_share_process(first->step, change->step) ||
	    strcmp(step_program(first->step), step_program(change->step)) != 0 ||
	    (of && !of->implied && strcmp(of->path, change->path) == 0))
		return false;
	if (change->kind == JOURNAL_MOVED_FROM)
		return first->step->command == change->step->command;
	return change->kind == JOURNAL_REMOVED && first->cursor.number > pick->floor &&
	       (change->flags & JOURNAL_LOST || !of || (of->implied && !pick->is_directory));
}

/* Changes outside the paths follow the oldest pick. The plan uses only those that it needs. */
static void select_changes(struct rewind *self)
{
	struct changes *changes = &self->changes;
	const struct pick *oldest = rewind_oldest_pick(self);

	for (size_t i = 0; i < changes->steps.count; i++)
		changes->steps.items[i]->is_selected = false;
	for (size_t i = 0; i < changes->count; i++) {
		struct change *change = changes->items[i];
		const struct pick *pick = named_pick(self, change);
		change->is_selected = follows_cut(pick ? pick : oldest, change) ||
				      prepares_cut(pick ? pick : oldest, change);
	}
	for (size_t i = 0; i < changes->count; i++) {
		struct change *change = changes->items[i], *to = change->next_of_inode;
		const struct pick *pick = named_pick(self, change);
		if (change->kind == JOURNAL_MOVED_FROM && to) { /* a named end decides for both */
			const struct pick *other = named_pick(self, to);
			if (pick || other)
				change->is_selected = to->is_selected =
					(pick && change->is_selected) || (other && to->is_selected);
		}
		change->step->is_selected |= change->is_selected;
		struct change *first = changes_first_of_inode(changes, change->inode);
		if (change->is_selected && is_temporary(self, pick ? pick : oldest, first, change))
			for (; first != change; first = first->next_of_inode)
				first->is_selected = true;
	}
}

/* ---- The plan -------------------------------------------------------------------------------- */

/* SQLite's side files follow their database. */
static bool is_excluded(const struct subject *subject, const char *path)
{
	const char *suffix = revert_side_suffix(path);
	char stem[PATH_MAX];

	(void)snprintf(stem, sizeof(stem), "%.*s", suffix ? (int)(suffix - path) : PATH_MAX - 1,
		       path);
	return subject_excludes(subject, stem);
}

/* The plan takes the records for a part of the top, and adds companions although they are excluded. */
static bool is_left_out(const struct subject *subject, const struct action *action)
{
	if (inventory_is_record(action->old_path))
		return !*subject->paths->path && !subject_find(subject, action->old_path);
	return S_ISREG(action->node->mode) && action->name != NAME_MOVES &&
	       is_excluded(subject, action->old_path);
}

/* Whether a deleted journal would return beside a database that has changed since, and stays so. */
static bool is_outdated(struct undo_plan *plan, const struct action *action)
{
	if (!plan->options.only_missing || action->name != NAME_RETURNS ||
	    !S_ISREG(action->node->mode))
		return false;
	const struct slot *main = plan_main_file(plan, action->node->old);
	return main && main != action->node->old && main->node;
}

/* The time that an undo has given to a file is no difference. */
static bool only_unstamps(const struct undo_plan *plan, const struct action *action)
{
	if (action->name || action->conflict || action->restores_contents ||
	    action->restores_xattrs || action->attributes != JOURNAL_MTIME)
		return false;
	const struct change *change = plan_first_of_inode(plan, action->node->inode);
	while (change && !(change->is_selected && change->flags & JOURNAL_MTIME))
		change = change->next_of_inode;
	return change && step_undoes(change->step);
}

/* A new directory stays if a path in it is excluded. */
static void spare_directories(const struct undo_plan *plan)
{
	for (size_t i = 0; i < plan->all.count; i++) {
		const struct trace_node *node = plan->all.items[i]->node;
		if (node->action->is_wanted || node->is_gone)
			continue;
		while (node->slot && (node = node->slot->directory)->action &&
		       node->action->name == NAME_GOES)
			node->action->name = NAME_SPARED;
	}
}

int rewind_make_plan(struct rewind *self)
{
	struct undo_plan *plan = &self->plan;
	size_t count = 0;

	select_changes(self);
	const int r = undo_plan_make(plan, self->revert->err);
	spare_directories(plan);
	for (size_t i = 0; i < plan->count; i++) {
		struct action *action = plan->actions[i];
		if (action->name != NAME_SPARED && !is_left_out(plan->subject, action) &&
		    !only_unstamps(plan, action) && !is_outdated(plan, action))
			plan->actions[count++] = action;
	}
	plan->count = count;
	return r;
}
