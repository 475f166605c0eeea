/*
 * Finds for each path the first change to undo. Of several paths, only those go back that the newest command
 * has changed, and those that are missing.
 *
 * Nothing records how far a revert has gone back. The present shows it: it equals one of the versions.
 * If several are equal, the number of reverts since the mistake decides.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "admin/history/companion.h"
#include "admin/undo/past.h"
#include "admin/undo/rewind.h"
#include "admin/undo/summary.h"
#include "base/array.h"
#include "base/invariant.h"

static uint64_t number_of(const struct change *change)
{
	return change ? change->cursor.number : 0;
}

static struct pick *pick_of(const struct rewind *self, const char *path)
{
	const struct subject *subject = self->revert->subject;

	return subject_covers(subject, path)
		       ? &self->picks[subject_find(subject, path) - subject->paths]
		       : nullptr;
}

static bool leaves(const struct change *change)
{
	return change->kind == JOURNAL_REMOVED || change->kind == JOURNAL_MOVED_FROM;
}

/* ---- Files, and missing paths ---------------------------------------------------------------- */

struct file {
	struct rewind *rewind;
	const char *path;
	struct stat st;
	struct past past;
};

static void file_done(struct file *file)
{
	past_done(&file->past);
}

[[nodiscard]] static int file_list(struct file *file)
{
	const bool exists = undo_files_stat(&file->rewind->files, file->path, &file->st) == 0;

	return past_list(&file->rewind->changes, file->path, exists ? &file->st : nullptr,
			 &file->past);
}

static bool is_present(struct file *file, size_t at)
{
	const struct past_version *version = &file->past.items[at];

	return version->exists && file->past.items->exists &&
	       past_is_present(&file->rewind->files, version->ended, file->path, &file->st);
}

static bool was_ended_by_undo(const struct file *file, size_t at)
{
	return at < file->past.count && step_undoes(file->past.items[at].ended->step);
}

/* Returns the index of the version that the last of UNDOS reverts has brought back, or 0. */
static size_t find_position(struct file *file, size_t undos)
{
	for (size_t at = 2 * undos; at < file->past.count; at++)
		if (!was_ended_by_undo(file, at) && is_present(file, at))
			return at;
	for (size_t at = undos + 1; at < MIN(2 * undos, file->past.count); at++)
		if (!was_ended_by_undo(file, at) && is_present(file, at))
			return at;
	return 0;
}

/* Returns the index of the first version after AT that is worth going back to, or 0. */
static size_t find_older(struct file *file, size_t at, bool skips_undos)
{
	const bool is_next = at == 0 && !skips_undos;

	while (++at < file->past.count) {
		const struct past_version *version = &file->past.items[at];
		if (version->exists && !(skips_undos && was_ended_by_undo(file, at)) &&
		    ((is_next && !(version->differences & DIFFERS_IN_CONTENTS)) ||
		     !is_present(file, at)))
			return at;
	}
	return 0;
}

/* Whether an undo has stopped while it was writing the version AT into the file. */
static bool was_interrupted(const struct file *file, size_t at)
{
	struct version_attr attr = {};

	return at > 0 && file->past.items->made->kind == JOURNAL_WRITTEN &&
	       past_stat(&file->rewind->files, file->past.items[at].ended, &attr) == 0 &&
	       (uint64_t)file->st.st_size < attr.size;
}

/* A directory goes last, so the removal of PATH has begun with that of its contents. */
static void extend_to_contents(const struct changes *changes, const char *path, struct pick *pick)
{
	const struct change *last = pick->cut;

	for (size_t i = changes_index_of(changes, last);
	     i-- > 0 && number_of(changes->items[i]) > pick->floor;)
		if (changes->items[i]->step->command == last->step->command &&
		    leaves(changes->items[i]) && inventory_is_within(changes->items[i]->path, path))
			pick->cut = changes->items[i];
}

static void take_version(const struct file *file, size_t at, struct pick *pick)
{
	const struct past_version *version = &file->past.items[at];

	pick->mistake = pick->cut = version->ended;
	pick->floor = number_of(version->made);
	pick->is_whole = pick->exists;
	if (S_ISDIR(version->ended->mode))
		extend_to_contents(&file->rewind->changes, file->path, pick);
}

static void pick_version(struct file *file, struct pick *pick)
{
	struct revert *revert = file->rewind->revert;
	size_t undos = 0;

	while (pick->exists && was_ended_by_undo(file, undos + 1))
		undos++;
	const size_t position = undos > 0 ? find_position(file, undos) : 0;
	const bool is_copy = revert->options.to && !revert->options.earlier;
	const size_t at = is_copy ? find_older(file, 0, false)
				  : find_older(file, position, undos > 0);
	const bool is_reverted = undos > 0 && !is_copy &&
				 (position > 0 || !was_interrupted(file, at));

	if (is_reverted && !revert->options.earlier)
		pick->mistake = file->past.items[undos + (undos + 1 < file->past.count)].ended;
	else if (at > 0 && (position > 0 || !is_reverted)) /* else it has come from a snapshot */
		take_version(file, at, pick);
	else if (position > 0)
		revert->before_ns = file->past.items[position].made
					    ? file->past.items[position].made->time_ns
					    : file->past.items[position].ended->time_ns;
}

/* A commit changes only the write-ahead log, which is an implied path. */
[[nodiscard]] static int prefer_log(struct file *file)
{
	const struct subject *subject = file->rewind->revert->subject;
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s-wal", file->path);
	const struct subject_path *of = subject_find(subject, path);
	if (!of || !of->implied)
		return 0;
	CLEANUP(file_done) struct file log = {.rewind = file->rewind, .path = of->path};
	const int r = file_list(&log);
	if (r == 0 && log.past.items->exists && find_older(&log, 0, false) > 0 &&
	    number_of(log.past.items->made) > number_of(file->past.items->made)) {
		const struct file database = *file;
		*file = log;
		log = database;
	}
	return r;
}

[[nodiscard]] static int pick_file(struct rewind *self, const char *path, struct pick *pick)
{
	CLEANUP(file_done) struct file file = {.rewind = self, .path = path};

	int r = file_list(&file);
	if (r == 0 && pick->exists)
		r = prefer_log(&file);
	if (r == 0)
		pick_version(&file, pick);
	return r;
}

/* ---- Directories ----------------------------------------------------------------------------- */

static bool is_in_directory(const struct rewind *self, const char *path)
{
	const struct pick *pick = pick_of(self, path);

	return pick && pick->is_directory;
}

static bool destroys(const struct rewind *self, const struct change *change)
{
	const bool alters = change->kind == JOURNAL_XATTR ||
			    change->flags &
				    (JOURNAL_KEPT | JOURNAL_LOST | JOURNAL_MODE | JOURNAL_OWNER);

	return (leaves(change) || (alters && !self->revert->options.missing)) &&
	       !change->is_scratch && !change->step->is_routine && !step_undoes(change->step) &&
	       is_in_directory(self, change->path);
}

/* Returns 1 if the command of CUT, from there on, has destroyed anything that it has not made itself. */
[[nodiscard]] static int has_effect(const struct rewind *self, const struct change *cut)
{
	const struct command_line *command = cut->step->command;
	const struct changes *changes = &self->changes;
	CLEANUP(trace_done) struct trace trace = {};
	char path[PATH_MAX];
	int r = 0;

	for (size_t i = changes_index_of(changes, cut);
	     r == 0 && i < changes->count && changes->items[i]->time_ns <= command->last_ns; i++)
		if (changes->items[i]->step->command == command &&
		    (changes->items[i]->kind < JOURNAL_WRITTEN ||
		     destroys(self, changes->items[i])))
			r = trace_add(&trace, changes->items[i], true);
	for (const struct trace_node *node = &trace.top; r == 0 && node; node = node->next)
		r = !node_is_new(node) && !node->is_scratch &&
		    (node->is_gone || node->slot != node->old || node->is_touched) &&
		    trace_path(node->old, TRACE_BEFORE, path) && is_in_directory(self, path);
	return r;
}

/* The first change of the process of STEP in its command, or its first one that destroys. */
static const struct change *first_of_process(const struct rewind *self, const struct step *step,
					     bool must_destroy)
{
	for (const struct step *own = step->command->first; own; own = own->next)
		for (const struct change *change = own->changes;
		     change && steps_share_process(own, step); change = change->next_of_step)
			if (!must_destroy || destroys(self, change))
				return change;
	return nullptr;
}

static const struct step *first_destroyer(const struct rewind *self, const struct step *step)
{
	for (const struct step *own = step->command->first; own; own = own->next)
		for (const struct change *change = own->changes; change;
		     change = change->next_of_step)
			if (destroys(self, change))
				return own;
	return step;
}

/* How much of a command may be left out, so that the rest has an effect. Each pass tries one more. */
enum split {
	SPLIT_OWN, /* the earlier processes, if the caller's shell or script has started them */
	SPLIT_PROCESSES, /* any earlier processes, as in `sh -c 'echo hi >f; rm f'` */
	SPLIT_CHANGES,   /* the earlier changes of the last process too */
	SPLITS,
};

static bool was_started_by_caller(const struct rewind *self, const struct step *step)
{
	const struct step *first = step->command->first;
	struct kinship kin;

	return step->machine == self->caller.machine &&
	       commands_find_kin(first->chain, first->count, step->chain, step->count, &kin) &&
	       commands_find_kin(&step->chain[kin.second], 1, self->caller.chain,
				 self->caller.count, &(struct kinship){});
}

/* Finds the part of a command that has an effect, given its LAST change that destroys. */
[[nodiscard]] static int find_cut(const struct rewind *self, const struct change *last,
				  enum split split, const struct change **ret)
{
	const struct change *cuts[] = {
		last->step->command->first->changes,
		first_of_process(self, first_destroyer(self, last->step), false),
		first_of_process(self, last->step, split == SPLIT_CHANGES)};
	const size_t count =
		split > SPLIT_OWN || was_started_by_caller(self, last->step) ? ARRAY_SIZE(cuts) : 1;
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		*ret = cuts[i];
		r = cuts[i] && (i == 0 || cuts[i] != cuts[i - 1]) ? has_effect(self, cuts[i]) : 0;
	}
	return r;
}

/* The commands that have destroyed something in the named directories, newest first. */
struct mistakes {
	struct mistake {
		const struct change *cut, *last;
	} * items;
	size_t count, capacity;
	size_t undos; /* the undos and reverts there since the newest one */
	size_t next;  /* the changes from this index on have been searched */
	enum split split;
};

static void mistakes_done(struct mistakes *mistakes)
{
	free(mistakes->items);
}

/* Returns 1 if there is a mistake with the index AT. */
[[nodiscard]] static int find_mistake(struct rewind *self, struct mistakes *found, size_t at)
{
	const struct command_line *undo = nullptr;
	int r = 0;

	while (r >= 0 && found->count <= at && found->next > 0) {
		struct mistake mistake = {.last = self->changes.items[--found->next]};
		struct command_line *command = mistake.last->step->command;
		invariant(command != nullptr);
		if (found->count == 0 && command != undo && step_undoes(mistake.last->step) &&
		    is_in_directory(self, mistake.last->path)) {
			undo = command;
			found->undos++;
		}
		if (command->is_searched || !destroys(self, mistake.last))
			continue;
		command->is_searched = true;
		r = find_cut(self, mistake.last, found->split, &mistake.cut);
		if (r > 0)
			r = ARRAY_APPEND(found, items, mistake);
	}
	return r < 0 ? r : found->count > at;
}

static void take_mistake(struct rewind *self, const struct mistake *mistake, bool is_undone)
{
	for (size_t i = 0; i < self->revert->subject->count; i++) {
		if (self->picks[i].is_directory) {
			self->picks[i].cut = is_undone ? nullptr : mistake->cut;
			self->picks[i].mistake = mistake->last;
		}
	}
}

enum outcome { OUTCOME_UNDONE, OUTCOME_POSSIBLE, OUTCOME_CONFLICTS, OUTCOME_NO_MORE };

/* Picks the mistake AT. Returns an enum outcome. */
[[nodiscard]] static int try_mistake(struct rewind *self, struct mistakes *found, size_t at)
{
	int r = find_mistake(self, found, at);
	if (r <= 0)
		return r < 0 ? r : OUTCOME_NO_MORE;
	take_mistake(self, &found->items[at], false);
	r = rewind_make_plan(self);
	if (r < 0)
		return r;
	size_t conflicts = 0, by_undos = 0;
	for (size_t i = 0; i < self->plan.count; i++) {
		const struct action *action = self->plan.actions[i];
		conflicts += action->conflict != CONFLICT_NONE;
		by_undos += action->conflict && action->by && step_undoes(action->by->step);
	}
	if (by_undos == self->plan.count) /* reverts may have gone further back since */
		return OUTCOME_UNDONE;
	return conflicts > 0 ? OUTCOME_CONFLICTS : OUTCOME_POSSIBLE;
}

/* Returns 1 if it has picked a mistake, or has found that there is nothing to do. */
[[nodiscard]] static int choose_mistake(struct rewind *self, struct mistakes *found)
{
	const struct revert_options *options = &self->revert->options;
	size_t at = 0; /* the mistakes before it are undone */

	int r = try_mistake(self, found, 0);
	if (r < 0 || r == OUTCOME_NO_MORE)
		return MIN(r, 0);
	if (!options->earlier && (r == OUTCOME_POSSIBLE || (options->to && !options->missing)))
		return 1;
	for (size_t i = found->undos; r >= 0 && at == 0 && !options->missing && i > 0; i--) {
		r = try_mistake(self, found, i - 1);
		at = r == OUTCOME_UNDONE ? i : 0;
	}
	if (r >= 0 && at > 0 && !options->earlier) {
		take_mistake(self, found->items, true);
		return 1;
	}
	while (r >= 0 && (r = try_mistake(self, found, at)) == OUTCOME_UNDONE)
		at++;
	if (r != OUTCOME_NO_MORE)
		return r < 0 ? r : 1;
	if (options->earlier && at > 0)
		self->revert->before_ns = found->items[at - 1].cut->time_ns;
	take_mistake(self, &(struct mistake){}, true);
	return 0;
}

/* A program's temporary files count only if nothing else was destroyed. */
[[nodiscard]] static int pick_in_directories(struct rewind *self)
{
	int r = 0;

	for (enum split split = 0; r == 0 && split < (self->changes.is_all ? SPLITS : 1); split++) {
		CLEANUP(mistakes_done)
		struct mistakes found = {.next = self->changes.count, .split = split};
		for (size_t i = 0; i < self->commands.count; i++)
			self->commands.items[i]->is_searched = false;
		r = choose_mistake(self, &found);
		if (found.count > 0)
			break;
	}
	return r;
}

/* ---- The previous state ---------------------------------------------------------------------- */

/* A database and its journals go back to one instant. */
static void join_companions(struct rewind *self)
{
	const struct subject *subject = self->revert->subject;
	struct pick *picks = self->picks;

	for (size_t first = 0, end; first < subject->count; first = end) {
		struct pick oldest = picks[first];
		for (end = first + 1;
		     end < subject->count && !oldest.is_directory && !picks[end].is_directory &&
		     companion_extends(subject->paths[first].path, subject->paths[end].path);
		     end++)
			if (picks[end].cut &&
			    (!oldest.cut || number_of(picks[end].cut) < number_of(oldest.cut)))
				oldest = picks[end];
		for (size_t i = first; i < end; i++) {
			picks[i].cut = oldest.cut;
			picks[i].floor = oldest.floor;
			picks[i].is_whole = oldest.is_whole;
		}
	}
}

[[nodiscard]] static int pick_previous(struct rewind *self)
{
	const struct revert *revert = self->revert;
	const struct subject *subject = revert->subject;
	const struct change *newest = nullptr;
	bool has_directory = false;

	for (size_t i = 0; i < subject->count; i++)
		has_directory |= self->picks[i].is_directory;
	int r = has_directory ? pick_in_directories(self) : 0;
	for (size_t i = 0; r >= 0 && i < subject->count; i++) {
		struct pick *pick = &self->picks[i];
		const bool is_file = !pick->is_directory && !subject->paths[i].implied;
		if (is_file && !(pick->exists && revert->options.missing))
			r = pick_file(self, subject->paths[i].path, pick);
		if (r >= 0 && is_file && !pick->exists && !pick->cut)
			return 0;
		newest = number_of(pick->mistake) > number_of(newest) ? pick->mistake : newest;
	}
	if (r < 0 || !newest)
		return MIN(r, 0);
	for (struct pick *pick = self->picks; pick < self->picks + subject->count; pick++) {
		if (pick->exists && pick->cut && pick->cut->step->command != newest->step->command)
			pick->cut = nullptr;
		self->undoes_command |= pick->is_directory && pick->cut;
		pick->is_whole |= revert->options.to != nullptr;
	}
	join_companions(self);
	return 1;
}

/* ---- A time ---------------------------------------------------------------------------------- */

/* Finds the version of the only named file that `history` lists with the modification time AT_NS. */
[[nodiscard]] static int find_modified(struct rewind *self, int64_t at_ns,
				       const struct change **ret)
{
	CLEANUP(file_done)
	struct file file = {.rewind = self, .path = self->revert->subject->paths->path};

	const int r = file_list(&file);
	for (size_t i = 1; r == 0 && !*ret && i < file.past.count; i++) {
		const struct change *ended = file.past.items[i].ended;
		struct version_attr attr = {};
		if (file.past.items[i].exists && past_stat(&self->files, ended, &attr) == 0 &&
		    !S_ISDIR(attr.mode) && attr.mtime_ns - attr.mtime_ns % SECOND_NS == at_ns)
			*ret = ended;
	}
	return r;
}

/*
 * Whether the subject has changed after SAVED_NS and up to AT_NS, which precedes the change with the index CUT.
 * An entry also stands for later writes, whose time shows only in the file's first change from CUT on.
 */
static bool has_changed_since(struct rewind *self, int64_t saved_ns, int64_t at_ns, size_t cut)
{
	for (size_t i = 0; i < self->changes.count; i++) {
		struct change *change = self->changes.items[i];
		struct version_attr attr = {.mtime_ns = change->time_ns};
		const bool is_first = i >= cut && !change->is_selected;
		if (i >= cut && change->next_of_inode) /* a mark, which the selection replaces */
			change->next_of_inode->is_selected = true;
		if (change->time_ns <= saved_ns || !summary_concerns(self->revert->subject, change))
			continue;
		if (is_first && S_ISREG(change->mode) && change->kind != JOURNAL_ADDED)
			(void)past_stat(&self->files, change, &attr);
		if (attr.mtime_ns > saved_ns && attr.mtime_ns <= at_ns)
			return true;
	}
	return false;
}

[[nodiscard]] static int pick_by_time(struct rewind *self)
{
	const struct revert *revert = self->revert;
	const struct changes *changes = &self->changes;
	const int64_t at_ns = (int64_t)revert->options.at_ns;
	const bool is_saved = revert->past.source != MOMENT_PRESENT;
	const struct change *cut = nullptr;
	size_t at = changes->count;

	const int r = at_ns % SECOND_NS == 0 && revert->subject->count == 1
			      ? find_modified(self, at_ns, &cut)
			      : 0;
	if (r < 0 || at == 0)
		return r;
	while (at > 0 && changes->items[at - 1]->time_ns > at_ns)
		at--;
	if (!cut && (changes->items[0]->time_ns > at_ns + MILLISECOND_NS ||
		     (is_saved && !has_changed_since(self, revert->past.time_ns, at_ns, at))))
		return 0;
	if (!cut && at < changes->count)
		cut = changes->items[at];
	for (size_t i = 0; i < revert->subject->count; i++) {
		self->picks[i].cut = cut;
		self->picks[i].floor = number_of(cut);
		self->picks[i].is_whole = true;
	}
	return 1;
}

int rewind_pick(struct rewind *self)
{
	const struct revert *revert = self->revert;
	const struct subject *subject = revert->subject;

	for (size_t i = 0; i < subject->count; i++) {
		const struct inventory_entry *now =
			inventory_find(&revert->present.files, subject->paths[i].path);
		self->picks[i] = (struct pick){.exists = now,
					       .is_directory = now && S_ISDIR(now->attr.mode)};
	}
	self->undoes_command = false;
	return revert->options.at_ns ? pick_by_time(self) : pick_previous(self);
}
