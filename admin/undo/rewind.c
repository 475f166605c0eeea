/* Checks that the journal has the state to go back to, and describes its plan as a revert; see rewind.h. */
#include "admin/undo/rewind.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/export/selection.h"
#include "admin/history/companion.h"
#include "admin/undo/past.h"
#include "admin/undo/plan_internal.h"
#include "base/array.h"
#include "base/compare.h"
#include "process/log.h"

void rewind_done(struct rewind *self)
{
	undo_plan_done(&self->plan);
	undo_files_done(&self->files);
	commands_done(&self->commands);
	changes_done(&self->changes);
	free(self->picks);
	*self = (struct rewind){.revert = self->revert};
}

/* ---- The source ------------------------------------------------------------------------------ */

/* Loads more changes until they have the picks, with the beginnings of their commands. */
[[nodiscard]] static int load_and_pick(struct rewind *self)
{
	struct changes *changes = &self->changes;

	for (;;) {
		undo_plan_done(&self->plan);
		int r = changes_load_more(changes, self->revert->err);
		if (r == 0)
			r = changes_load_since(changes,
					       self->revert->options.at_ns
						       ? self->revert->past.time_ns
						       : INT64_MAX,
					       self->revert->err);
		if (r == 0)
			r = commands_group(changes, &self->commands);
		self->revert->before_ns = 0;
		if (r == 0)
			r = rewind_pick(self);
		const struct change *cut = r > 0 ? rewind_oldest_pick(self)->cut : nullptr;
		const bool may_be_cut = cut &&
					cut->step->command->first->first_ns <
						changes->items[0]->time_ns + 2 * (int64_t)SECOND_NS;
		if (r < 0 || changes->is_all || (r > 0 && !may_be_cut))
			return r;
	}
}

/* The journal does not list the contents of a directory that has moved. */
static bool has_moved_parent(const struct rewind *self)
{
	const struct subject *subject = self->revert->subject;

	for (size_t i = 0; i < self->changes.count; i++) {
		const struct change *change = self->changes.items[i];
		if (!change->is_selected || !S_ISDIR(change->mode) ||
		    (change->kind != JOURNAL_MOVED_FROM && change->kind != JOURNAL_MOVED_TO) ||
		    subject_find(subject, change->path))
			continue;
		for (size_t j = 0; j < subject->count; j++)
			if (inventory_is_within(subject->paths[j].path, change->path))
				return true;
	}
	return false;
}

/* Whether the journal has all that the plan needs. Otherwise a saved state has to serve. */
static bool is_complete(const struct rewind *self)
{
	const struct revert *revert = self->revert;
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < self->plan.count; i++) {
		const struct action *action = self->plan.actions[i];
		if (action->conflict == CONFLICT_NOT_KEPT && !action->is_implied) {
			log_warning(
				"the journal has not kept the old version of '%s', so only an older saved state can return",
				subject_show(revert->subject, action->old_path, shown));
			return false;
		}
	}
	return !has_moved_parent(self);
}

/* A deleted database is not recognized before the plan has found its log. Returns 1 if it has one. */
[[nodiscard]] static int imply_side_files(struct rewind *self)
{
	struct subject *subject = self->revert->subject;
	char database[PATH_MAX], shown[SUBJECT_SHOWN_SIZE];
	const size_t count = subject->count;
	int r = 0;

	for (size_t i = 0; r >= 0 && i < self->plan.count; i++) {
		const char *path = self->plan.actions[i]->old_path,
			   *suffix = revert_side_suffix(path);
		if (!suffix)
			continue;
		(void)snprintf(database, sizeof(database), "%.*s", (int)(suffix - path), path);
		const struct subject_path *of = subject_find(subject, database);
		if (of && snprintf(shown, sizeof(shown), "%s%s", of->shown, suffix) > 0)
			r = subject_imply(subject, path, shown);
	}
	return r < 0 ? r : subject->count > count;
}

/* Whether the subject's path AT exists after the plan. */
static bool will_exist(const struct rewind *self, size_t at)
{
	const char *path = self->revert->subject->paths[at].path;
	bool exists = self->picks[at].exists;

	for (size_t i = 0; i < self->plan.count; i++) {
		const struct action *action = self->plan.actions[i];
		if (action_places(action) && strcmp(action->old_path, path) == 0)
			return true;
		exists &= action->name == NAME_STAYS || action->name == NAME_RETURNS ||
			  strcmp(action->path, path) != 0;
	}
	return exists;
}

static bool has_named_companion(const struct subject *subject, size_t at)
{
	const char *path = subject->paths[at].path;

	for (size_t i = 0; i < subject->count; i++)
		if (companion_extends(subject->paths[i].path, path))
			return true;
	return false;
}

/* A named path that is newer than the chosen time stays, unless it belongs to another one. */
[[nodiscard]] static int keep_new_paths(struct rewind *self)
{
	const struct subject *subject = self->revert->subject;
	const struct subject_path *new = nullptr;
	bool has_old = false;

	for (size_t i = 0; i < subject->count; i++) {
		const struct subject_path *of = &subject->paths[i];
		const bool is_new = !of->implied && !will_exist(self, i);
		has_old |= !of->implied && !is_new;
		if (!is_new || (self->picks[i].exists && has_named_companion(subject, i)))
			continue;
		new = of;
		if (!self->picks[i].exists) {
			has_old = false;
			break;
		}
		if (subject->count > 1)
			log_warning("'%s' did not exist then, and stays as it is", of->shown);
		self->picks[i].cut = nullptr;
	}
	if (!has_old && new)
		return reterr_set(
			self->revert->err, -ENOENT,
			"'%.200s' did not exist then; `protofs history` lists its versions",
			new->shown);
	return new ? rewind_make_plan(self) : 0;
}

/* ---- Describing ------------------------------------------------------------------------------ */

[[nodiscard]] static int list_path(struct inventory *list, char change, const char *path,
				   const struct action *action)
{
	const uint32_t mode = S_ISDIR(action->node->mode) ? S_IFDIR : S_IFREG;

	return inventory_add(list, (struct inventory_entry){.change = change, .attr.mode = mode},
			     path);
}

static int compare_listed(const void *a, const void *b)
{
	const struct inventory_entry *left = a, *right = b;
	const int order = selection_order(left->path, right->path);

	return order ? order : (left->change != '-') - (right->change != '-');
}

[[nodiscard]] static int list_actions(const struct undo_plan *plan, struct inventory *list)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < plan->count; i++) {
		const struct action *action = plan->actions[i];
		if (action_takes_away(action) || action->name == NAME_MOVES)
			r = list_path(list, '-', action->path, action);
		if (r == 0 && action_places(action))
			r = list_path(list, '+', action->old_path, action);
		else if (r == 0 && action->name == NAME_STAYS)
			r = list_path(list, 'M', action->path, action);
	}
	SORT(list->entries, list->count, compare_listed);
	return r;
}

/* The changes point into the files of PAST. A file that takes the place of another is a modification. */
[[nodiscard]] static int list_changes(struct revert *revert)
{
	struct inventory *list = &revert->past.files;
	int r = 0;

	for (size_t i = 0; r == 0 && i < list->count; i++) {
		struct inventory_entry *entry = &list->entries[i];
		const bool is_replaced = entry->change == '-' && i + 1 < list->count &&
					 strcmp(entry[1].path, entry->path) == 0 &&
					 entry[1].attr.mode == entry->attr.mode;
		i += is_replaced;
		r = ARRAY_APPEND(&revert->changes, items,
				 (struct revert_change){is_replaced ? 'M' : entry->change,
							entry->path, .then = entry});
	}
	return r;
}

static const char *doubt_of(const struct rewind *self, const struct action *action)
{
	const struct subject *subject = self->revert->subject;
	const struct subject_path *of = subject_find(subject, action->path);

	if (action->name == NAME_RETURNS ||
	    !(action_takes_away(action) || action_alters_file(action)))
		return nullptr;
	if (!of)
		return "that also changes a file that you have not named";
	return self->picks[of - subject->paths].is_directory
		       ? "that undoes the last command that has destroyed something in the directory"
		       : nullptr;
}

[[nodiscard]] static int describe(struct rewind *self)
{
	struct revert *revert = self->revert;
	const struct revert_options *options = &revert->options;
	const struct change *cut = rewind_oldest_pick(self)->cut;
	const struct changes *changes = &self->changes;

	for (size_t i = 0; !cut && i < revert->subject->count; i++)
		cut = self->picks[i].mistake;
	const size_t at = cut ? changes_index_of(changes, cut) : 0;
	moment_done(&revert->past);
	revert->past =
		(struct moment){.source = MOMENT_JOURNAL, .time_ns = (int64_t)options->at_ns};
	if (cut) {
		revert->past.step = cut->step->number;
		revert->past.next_ns = cut->time_ns;
	}
	if (cut && (!options->at_ns || options->at_ns % SECOND_NS == 0))
		revert->past.time_ns =
			past_time_before(cut, at > 0 ? changes->items[at - 1]->time_ns : 0);
	for (size_t i = 0; !options->at_ns && !options->to && i < self->plan.count; i++)
		revert->doubt = revert->doubt ? revert->doubt
					      : doubt_of(self, self->plan.actions[i]);
	const int r = options->to ? rewind_copy(self, nullptr)
				  : list_actions(&self->plan, &revert->past.files);
	return r < 0 ? r : list_changes(revert);
}

/* Returns 1 if the journal has the state. */
[[nodiscard]] static int pick_and_plan(struct rewind *self)
{
	struct revert *revert = self->revert;
	const struct revert_options *options = &revert->options;

	rewind_done(self);
	self->changes.target = revert->subject->target;
	self->plan = (struct undo_plan){.subject = revert->subject,
					.changes = &self->changes,
					.options = {.is_limited = true,
						    .only_missing = options->missing,
						    .forces = options->force || options->to,
						    .touches = options->touch}};
	self->picks = calloc(revert->subject->count, sizeof(*self->picks));
	if (!self->picks)
		return -ENOMEM;
	if (!changes_are_available(&self->changes) ||
	    undo_files_open(&self->files, revert->subject) < 0)
		return 0;
	int r = changes_describe_caller(&self->changes, &self->caller, revert->err);
	if (r == 0)
		r = load_and_pick(self);
	if (r <= 0)
		return r;
	/* An editor's swap file returns only if it is named. */
	self->plan.options.skips_scratch = self->undoes_command;
	r = rewind_make_plan(self);
	return r < 0 ? r : is_complete(self);
}

int rewind_plan(struct rewind *self)
{
	int r = pick_and_plan(self);
	if (r <= 0)
		return r;
	r = imply_side_files(self);
	if (r > 0 && (r = pick_and_plan(self)) == 0)
		return 0;
	if (r >= 0 && self->revert->options.at_ns && !self->revert->options.to)
		r = keep_new_paths(self);
	if (r >= 0)
		r = describe(self);
	return r < 0 ? r : 1;
}

int rewind_apply(struct rewind *self, const atomic_int *stop)
{
	struct revert *revert = self->revert;
	const struct undo_counts counts = undo_plan_count(&self->plan);

	if (revert->options.to)
		return rewind_copy(self, stop);
	if (self->plan.count == 0)
		return 0;
	const int r = undo_check(&self->plan, revert->err);
	if (r < 0)
		return r;
	/* The journal keeps what is replaced, but only for a day. */
	if (counts.changes + counts.removals > 0 && !revert->options.discard)
		(void)revert_save(revert, &(struct reterr){});
	if (atomic_load(stop))
		return -EINTR;
	revert->has_begun = true;
	return undo_apply(&self->plan, true, revert->err);
}
