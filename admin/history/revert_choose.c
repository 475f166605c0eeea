/*
 * Chooses the state that `revert` brings back. Without a time or a snapshot, that is the newest one in
 * which something would change, with these exceptions:
 *
 * - A state does not count if only the bookkeeping of git or an editor differs.
 * - A state that was saved in the middle of a mistake, such as `rm -r`, gives way to the one before.
 * - After an undeletion, the present is a copy of the previous version. There is nothing to do.
 * - If a revert of these paths is incomplete, or its result was changed, its state is chosen again.
 * - Only a revert of the same paths is undone. Any other would get its mistake back, so the user has
 *   to choose.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "admin/history/revert_internal.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/text/utc.h"

constexpr int64_t DELETION_GAP_MAX_NS = 3000000000;  /* between the snapshots of one `rm -r` */
constexpr int64_t WORK_PAUSE_MAX_NS = 250000000;     /* between the files of one `sed -i` */
constexpr int64_t REVERT_AGE_MAX_NS = 3600000000000; /* of one that EARLIER continues */

enum { WALK_ON, WALK_ENDS }; /* the results of a timeline_fn */

struct choice {
	struct revert *revert;
	struct timeline timeline;
	enum {
		SEARCHING,
		EXTENDING, /* PAST is a candidate, but the mistake may have begun before it */
		CHOSEN,
	} phase;
	int64_t before_ns; /* for EARLIER: only states before this count */

	/* The paths of the reverts that the walk has met, and the snapshot of the newest one. */
	struct inventory reverted;
	char newest_saved[TARGET_SNAPSHOT_NAME_SIZE];
	bool is_ambiguous; /* a state was passed over because it would undo one of them */
};

/* Counts the subject's named paths that STATE has, and those that neither it nor the present has. */
static size_t count_paths(const struct revert *revert, const struct moment *state,
			  size_t *ret_absent)
{
	size_t found = 0;

	*ret_absent = 0;
	for (size_t i = 0; i < revert->subject->count; i++) {
		const struct subject_path *path = &revert->subject->paths[i];
		if (path->implied)
			continue;
		if (inventory_find(&state->files, path->path))
			found++;
		else if (!inventory_find(&revert->present.files, path->path))
			++*ret_absent;
	}
	return found;
}

/* ---- One mistake ----------------------------------------------------------------------------- */

static bool has_change(const struct revert *revert, const struct inventory *step, char change)
{
	for (size_t i = 0; i < step->count; i++)
		if (step->entries[i].change == change &&
		    !revert_side_suffix(step->entries[i].path) &&
		    !revert_may_be_transient(revert, step->entries[i].path))
			return true;
	return false;
}

/*
 * Whether STEP has modified a file for the last time, just before the candidate was saved, and has added
 * none that a user would miss. Each transaction of a database stands for itself.
 */
static bool is_series_of_edits(const struct revert *revert, const struct inventory *step)
{
	bool goes_on = false;

	for (size_t i = 0; i < step->count; i++) {
		const char *path = step->entries[i].path;
		const struct inventory_entry *then = inventory_find(&revert->past.files, path);
		const struct inventory_entry *now = inventory_find(&revert->present.files, path);
		if (revert_side_suffix(path) ||
		    (step->entries[i].change == '+' && !revert_may_be_transient(revert, path) &&
		     !(then && revert_was_renamed(revert, then))))
			return false;
		goes_on |= step->entries[i].change == 'M' && then && now &&
			   !equality_compare_attrs(&then->attr, &now->attr) &&
			   revert->past.time_ns - then->attr.ctime_ns < WORK_PAUSE_MAX_NS;
	}
	return goes_on;
}

static bool may_be_within_mistake(const struct revert *revert)
{
	const struct moment *past = &revert->past;

	return moment_is_automatic(past) &&
	       (past->depth != MOMENT_WHOLE || past->files.count > 1 ||
		revert->subject->count > 1 || S_ISDIR(past->files.entries[0].attr.mode));
}

/* Returns 1 if STEP, from OLDER to the candidate, belongs to the mistake that followed the candidate. */
[[nodiscard]] static int is_same_mistake(struct revert *revert, const struct moment *older,
					 const struct inventory *step)
{
	struct moment *past = &revert->past;
	size_t absent;

	(void)count_paths(revert, past, &absent);
	if (absent > 0)
		return !has_change(revert, step, '+') && !has_change(revert, step, 'M');
	if (older->source == MOMENT_BUCKET || !moment_is_automatic(older) ||
	    !may_be_within_mistake(revert))
		return 0;
	const int64_t gap_ns = past->time_ns - older->time_ns;
	if (gap_ns < 0 || gap_ns > DELETION_GAP_MAX_NS)
		return 0;
	if (has_change(revert, step, '-') && !has_change(revert, step, '+'))
		return 1;
	const int r = moment_read(revert->subject, past, MOMENT_WHOLE);
	return r < 0 ? r : is_series_of_edits(revert, step);
}

/* ---- Earlier reverts ------------------------------------------------------------------------- */

static bool touches(const struct revert_changes *changes, const struct inventory *paths)
{
	for (size_t i = 0; paths->count > 0 && i < changes->count; i++)
		if (revert_paths_contain(paths, changes->items[i].path))
			return true;
	return false;
}

/* Returns 1 if going back to STATE would change something. */
[[nodiscard]] static int would_change(struct revert *revert, struct moment *state)
{
	CLEANUP(revert_changes_done) struct revert_changes changes = {};

	int r = state->source == MOMENT_BUCKET
			? moment_fetch(revert->subject, state->time_ns, state, revert->err)
			: moment_read(revert->subject, state, MOMENT_WHOLE);
	if (r == 0)
		r = revert_list(revert, state, &changes);
	return r < 0 ? r : changes.count > 0;
}

/* Returns how many of the subject's paths lie within PATHS. */
static size_t count_within(const struct subject *subject, const struct inventory *paths)
{
	size_t count = 0;

	for (size_t i = 0; i < subject->count; i++)
		count += revert_paths_contain(paths, subject->paths[i].path);
	return count;
}

static bool are_the_subjects(const struct inventory *paths, const struct subject *subject)
{
	for (size_t i = 0; i < paths->count; i++)
		if (!subject_find(subject, paths->entries[i].path))
			return false;
	return true;
}

[[nodiscard]] static int settle(struct choice *choice, const struct moment *state)
{
	const int r = moment_copy(&choice->revert->past, state);

	choice->phase = CHOSEN;
	return r < 0 ? r : WALK_ENDS;
}

static bool only_removes(const struct revert_changes *changes)
{
	for (size_t i = 0; i < changes->count; i++)
		if (changes->items[i].change != '-')
			return false;
	return true;
}

/* STATE, to which CHANGES lead, was saved during the revert of NOTE. That has covered the whole subject. */
[[nodiscard]] static int follow_revert(struct choice *choice, const struct moment *state,
				       const struct revert_changes *changes,
				       struct revert_note *note)
{
	struct revert *revert = choice->revert;

	const int r = would_change(revert, &note->source);
	if (r > 0)
		return settle(choice, &note->source);
	if (r < 0 && r != -ESTALE && r != -ERANGE) /* unless that state has expired */
		return r;
	*revert->err = (struct reterr){};
	if (!are_the_subjects(&note->paths, revert->subject) || only_removes(changes))
		return r == 0 ? settle(choice, &note->source) : WALK_ON;
	const struct moment *saved = timeline_snapshot(&choice->timeline, note->saved_as);
	revert->undoes_revert = true;
	return settle(choice, saved ? saved : state);
}

/* Settles the choice, or notes the paths of the revert during which STATE was saved, if any. */
[[nodiscard]] static int pass_revert(struct choice *choice, struct moment *state,
				     const struct revert_changes *changes)
{
	CLEANUP(revert_note_done) struct revert_note note = {};
	const struct subject *subject = choice->revert->subject;

	int r = revert_note_find(choice->revert, &choice->timeline, state, &note);
	if (r <= 0)
		return r;
	if (!*choice->newest_saved && count_within(subject, &note.paths) == subject->count) {
		r = follow_revert(choice, state, changes, &note);
		if (r != WALK_ON)
			return r;
	}
	r = inventory_add_all(&choice->reverted, &note.paths);
	inventory_sort(&choice->reverted);
	if (!*choice->newest_saved)
		memcpy(choice->newest_saved, note.saved_as, sizeof(note.saved_as));
	return r;
}

[[nodiscard]] static int refuse_undoing(const struct choice *choice)
{
	const struct moment *past = &choice->revert->past;
	char time[UTC_TEXT_SIZE];
	char before[RETERR_TEXT_SIZE / 3] = "`protofs history` lists them";
	char undo[RETERR_TEXT_SIZE / 3] = "";

	if (choice->phase != SEARCHING)
		(void)snprintf(before, sizeof(before), "%s %.80s is from before the mistake",
			       *past->snapshot ? "--snapshot" : "--at",
			       *past->snapshot ? past->snapshot
					       : utc_format((uint64_t)past->time_ns, time));
	if (timeline_snapshot(&choice->timeline, choice->newest_saved))
		(void)snprintf(undo, sizeof(undo), ", and --snapshot %s undoes that revert",
			       choice->newest_saved);
	return reterr_set(
		choice->revert->err, -EINVAL,
		"a part of it has been reverted already, and its previous state has that mistake. Choose a state: %s%s",
		before, undo);
}

/* ---- The walk -------------------------------------------------------------------------------- */

/* The CHANGES that lead to STATE, if there are any, would bring back no work. */
[[nodiscard]] static int pass_equal(struct choice *choice, const struct moment *state,
				    const struct revert_changes *changes)
{
	struct revert *revert = choice->revert;

	if (revert->options.earlier) {
		choice->phase = SEARCHING;
		return WALK_ON;
	}
	if (!choice->is_ambiguous && (revert->options.to || changes->count > 0 ||
				      !moment_has_copies(revert->subject, state, &revert->present)))
		return WALK_ON;
	choice->is_ambiguous = false; /* the reverts have repaired everything */
	return settle(choice, state);
}

[[nodiscard]] static int propose(struct choice *choice, const struct moment *state)
{
	struct revert *revert = choice->revert;
	size_t absent;

	const int r = moment_copy(&revert->past, state);
	if (r < 0)
		return r;
	(void)count_paths(revert, state, &absent);
	choice->phase = absent > 0 || may_be_within_mistake(revert) ? EXTENDING : CHOSEN;
	if (revert->options.earlier)
		return WALK_ON;
	if (absent == 0)
		choice->timeline.limit = 0; /* only snapshots can extend it */
	return choice->phase == CHOSEN ? WALK_ENDS : WALK_ON;
}

[[nodiscard]] static int consider(struct choice *choice, struct moment *state)
{
	CLEANUP(revert_changes_done) struct revert_changes changes = {};
	struct revert *revert = choice->revert;
	size_t absent;

	int r = moment_read(revert->subject, state, MOMENT_WHOLE);
	if (r < 0 || count_paths(revert, state, &absent) == 0)
		return r;
	r = revert_list(revert, state, &changes);
	if (r < 0)
		return r;
	if (revert_is_only_bookkeeping(revert, state, &changes))
		return pass_equal(choice, state, &changes);
	if (choice->phase == CHOSEN)
		return WALK_ON;
	if (!revert->options.earlier && !revert->options.to && !revert->options.missing)
		r = pass_revert(choice, state, &changes);
	if (r != WALK_ON)
		return r;
	if (!touches(&changes, &choice->reverted))
		return propose(choice, state);
	choice->is_ambiguous = true;
	return WALK_ON;
}

static int take_step(void *arg, struct moment *older, struct moment *, struct inventory *step)
{
	struct choice *choice = arg;
	struct revert *revert = choice->revert;

	if (older->time_ns >= choice->before_ns)
		return WALK_ON;
	if (choice->phase == EXTENDING) {
		const int r = is_same_mistake(revert, older, step);
		if (r != 0)
			return r < 0 ? r : moment_copy(&revert->past, older);
		choice->phase = CHOSEN;
	}
	if (choice->phase == CHOSEN && !revert->options.earlier)
		return WALK_ENDS;
	return consider(choice, older);
}

/*
 * Goes on from the state that a recent revert of the subject has brought back. The present need not equal
 * that any more: a mere query rolls a database's journal back.
 */
[[nodiscard]] static int continue_last_revert(struct choice *choice)
{
	const struct timeline *timeline = &choice->timeline;
	const struct subject *subject = choice->revert->subject;
	const int64_t since_ns = timeline_present(timeline)->time_ns - REVERT_AGE_MAX_NS;
	int r = 0;

	for (size_t i = timeline->count - 1;
	     r == 0 && i > 0 && timeline->states[i - 1].time_ns > since_ns; i--) {
		CLEANUP(revert_note_done) struct revert_note note = {};
		struct moment *state = &timeline->states[i - 1];
		if (!text_after(state->snapshot, REVERT_SAVED_PREFIX))
			continue;
		r = revert_note_find(choice->revert, timeline, state, &note);
		moment_done(state);
		if (r > 0 && count_within(subject, &note.paths) == subject->count &&
		    !text_after(note.source.snapshot, REVERT_SAVED_PREFIX))
			choice->before_ns = note.source.time_ns;
	}
	return r < 0 && r != -ESTALE && r != -EACCES ? r : 0;
}

[[nodiscard]] static int choose_previous(struct choice *choice)
{
	struct revert *revert = choice->revert;

	int r = revert->options.earlier ? continue_last_revert(choice) : 0;
	if (r == 0)
		r = timeline_walk(&choice->timeline, 0);
	if (r < 0)
		return r;
	if (choice->is_ambiguous)
		return refuse_undoing(choice);
	if (choice->phase != SEARCHING)
		return 0;
	return reterr_set(revert->err, -ENOENT, "no earlier version was found%s",
			  timeline_advice(&choice->timeline, (char[TIMELINE_ADVICE_SIZE]){}));
}

/* Stops at the saved version that `history` lists with the modification time AT_NS. */
static int take_modified(void *arg, struct moment *older, struct moment *, struct inventory *)
{
	struct choice *choice = arg;
	const int64_t at_ns = (int64_t)choice->revert->options.at_ns;

	if (older->files.count == 0)
		return WALK_ON;
	const struct version_attr *file = &older->files.entries->attr;
	if (S_ISDIR(file->mode))
		return WALK_ENDS;
	return file->mtime_ns - file->mtime_ns % SECOND_NS == at_ns ? settle(choice, older)
								    : WALK_ON;
}

[[nodiscard]] static int choose_by_time(struct choice *choice)
{
	constexpr int VERSIONS_MAX = 20;
	struct revert *revert = choice->revert;
	struct timeline *timeline = &choice->timeline;
	const struct inventory *now = &revert->present.files;
	const int64_t at_ns = (int64_t)revert->options.at_ns;

	const bool found = timeline_at(timeline, at_ns, &revert->past);
	const bool is_listed = found && revert->past.time_ns >= at_ns &&
			       !moment_names_rescue(revert->past.snapshot);
	if (at_ns % SECOND_NS == 0 && !is_listed && revert->subject->count == 1 &&
	    (now->count == 0 || !S_ISDIR(now->entries->attr.mode))) {
		timeline->fn = take_modified;
		timeline->limit = min_u64(timeline->limit, VERSIONS_MAX);
		const int r = timeline_walk(timeline, at_ns - 1);
		if (r < 0 || choice->phase == CHOSEN)
			return r < 0 ? r : 0;
	}
	return found ? 0
		     : reterr_set(
			       revert->err, -ERANGE,
			       "no saved state is that old; `protofs history` lists the versions%s",
			       timeline_advice(timeline, (char[TIMELINE_ADVICE_SIZE]){}));
}

[[nodiscard]] static int choose(struct choice *choice)
{
	struct revert *revert = choice->revert;
	const struct revert_options *options = &revert->options;

	if (options->snapshot) {
		const struct moment *found =
			timeline_snapshot(&choice->timeline, options->snapshot);
		return found ? moment_copy(&revert->past, found)
			     : reterr_set(
				       revert->err, -ENOENT,
				       "there is no snapshot '%s'; `protofs snapshot list` shows them",
				       options->snapshot);
	}
	return options->at_ns ? choose_by_time(choice) : choose_previous(choice);
}

int revert_choose(struct revert *revert)
{
	const struct revert_options *options = &revert->options;
	struct choice choice = {
		.revert = revert,
		.before_ns = INT64_MAX,
		.timeline = {.subject = revert->subject,
			     .limit = options->local || options->snapshot ? 0 : UINT64_MAX,
			     .reports_copies = true,
			     .fn = take_step,
			     .arg = &choice}};

	int r = timeline_open(&choice.timeline, revert->err);
	if (r == 0)
		r = choose(&choice);
	timeline_close(&choice.timeline);
	inventory_done(&choice.reverted);
	return r;
}
