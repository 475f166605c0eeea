/*
 * Chooses the snapshot or recovery point that `revert` brings back. Without a time or a name, that is the
 * newest one in which something would change, with these exceptions:
 *
 * - If the present is a copy of a newer state, a revert has been made already. There is nothing to do.
 * - The state that such a revert has saved holds the mistake, so it counts only if there is no such copy.
 * - Paths that were deleted one after the other come from the state that has all of them.
 */
#include <errno.h>

#include "admin/history/revert_internal.h"
#include "base/clock.h"
#include "base/compare.h"

enum { WALK_ON, WALK_ENDS }; /* the results of a timeline_fn */

struct choice {
	struct revert *revert;
	struct timeline timeline;
	enum {
		SEARCHING,
		EXTENDING, /* PAST is a candidate, but lacks a missing path */
		DOUBTING,  /* PAST is a candidate, but a revert has saved it */
		CHOSEN,
	} phase;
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

[[nodiscard]] static int settle(struct choice *choice, const struct moment *state)
{
	const int r = moment_copy(&choice->revert->past, state);

	choice->phase = CHOSEN;
	return r < 0 ? r : WALK_ENDS;
}

static bool only_removes(const struct inventory *step)
{
	for (size_t i = 0; i < step->count; i++)
		if (step->entries[i].change != '-')
			return false;
	return true;
}

static bool was_saved_by_revert(const struct moment *state)
{
	return text_after(state->snapshot, REVERT_SAVED_PREFIX);
}

/* Nothing would change in STATE. */
[[nodiscard]] static int pass_equal(struct choice *choice, const struct moment *state)
{
	struct revert *revert = choice->revert;

	if (revert->options.earlier) {
		choice->phase = SEARCHING;
		return WALK_ON;
	}
	if (choice->phase == DOUBTING ||
	    (!revert->options.to && moment_has_copies(revert->subject, state, &revert->present)))
		return settle(choice, state);
	return WALK_ON;
}

/* ABSENT named paths are neither in STATE nor in the present. */
[[nodiscard]] static int propose(struct choice *choice, const struct moment *state, size_t absent)
{
	const struct revert_options *options = &choice->revert->options;

	const int r = settle(choice, state);
	if (r < 0 || options->earlier)
		return r < 0 ? r : WALK_ON;
	if (absent > 0)
		choice->phase = EXTENDING;
	else if (was_saved_by_revert(state) && !options->to && !options->missing)
		choice->phase = DOUBTING;
	return choice->phase == CHOSEN ? WALK_ENDS : WALK_ON;
}

static int take_step(void *arg, struct moment *older, struct moment *, struct inventory *step)
{
	CLEANUP(revert_changes_done) struct revert_changes changes = {};
	struct choice *choice = arg;
	struct revert *revert = choice->revert;
	size_t absent;

	if (revert->before_ns && older->time_ns >= revert->before_ns)
		return WALK_ON;
	if (choice->phase == EXTENDING && !only_removes(step))
		return WALK_ENDS;
	int r = moment_read(revert->subject, older, MOMENT_WHOLE);
	if (r < 0 || count_paths(revert, older, &absent) == 0)
		return r;
	r = revert_list(revert, older, &changes);
	if (r < 0 || changes.count == 0)
		return r < 0 ? r : pass_equal(choice, older);
	if (choice->phase == DOUBTING)
		return was_saved_by_revert(older) ? WALK_ON : WALK_ENDS;
	return choice->phase == CHOSEN ? WALK_ON : propose(choice, older, absent);
}

[[nodiscard]] static int choose_previous(struct choice *choice)
{
	const int r = timeline_walk(&choice->timeline, 0);

	if (r < 0 || choice->phase != SEARCHING)
		return r < 0 ? r : 0;
	return reterr_set(choice->revert->err, -ENOENT, "no earlier version was found%s",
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
		.timeline = {.subject = revert->subject,
			     .limit = options->local || options->snapshot ? 0 : UINT64_MAX,
			     .reports_copies = true,
			     .fn = take_step,
			     .arg = &choice}};

	int r = timeline_open(&choice.timeline, revert->err);
	if (r == 0)
		r = choose(&choice);
	timeline_close(&choice.timeline);
	return r;
}
