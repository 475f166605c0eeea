/*
 * The proposal is the newest command of the caller's terminal that has something to undo, or else that of the
 * user. Passing over anything is a doubt. A caller within a script or an agent means only the last of its
 * commands, which can be less than what commands.h joins.
 */
#include "admin/undo/propose.h"

#include <errno.h>

#include "admin/undo/summary.h"
#include "base/clock.h"

constexpr int64_t OLD_NS = 600 * (int64_t)SECOND_NS;
constexpr int TRIED_MAX = 32; /* plans, each of which traces all later changes */

enum circle { CIRCLE_TERMINAL, CIRCLE_USER, CIRCLE_ANYBODY };

struct search {
	struct undo_plan *plan;
	struct commands *commands;
	struct proposal *proposal;
	struct reterr *err;
	struct author
		caller; /* whose chain ends with its terminal, or with the program that has started it */
	enum circle circle;
	unsigned tried;
};

static void cut_chain(struct author *caller)
{
	size_t count = 0;

	if (caller->count == 0 || author_leads_terminal(&caller->chain[caller->count - 1]))
		return;
	while (count < caller->count && caller->chain[count].session == caller->chain[0].session)
		count++;
	caller->count = count < caller->count && caller->chain[count].pid != 1 ? count + 1 : count;
}

/* The first index is in the step's chain, and the second in the caller's. */
static bool is_near(const struct search *search, const struct step *step, struct kinship *ret)
{
	return step->machine == search->caller.machine &&
	       commands_find_kin(step->chain, step->count, search->caller.chain,
				 search->caller.count, ret);
}

static bool concerns_subject(const struct search *search, const struct command_line *command)
{
	for (const struct step *step = command->first; step; step = step->next)
		for (const struct change *change = step->changes; change;
		     change = change->next_of_step)
			if (summary_concerns(search->plan->subject, change))
				return true;
	return false;
}

static bool is_candidate(const struct search *search, const struct command_line *command)
{
	const struct step *step = command->last;

	if (!command->first->is_whole || !step->changes ||
	    (search->plan->options.is_limited && !concerns_subject(search, command)))
		return false;
	return search->circle == CIRCLE_TERMINAL
		       ? is_near(search, step, &(struct kinship){})
		       : search->circle == CIRCLE_ANYBODY || step->uid == search->caller.id.uid;
}

/* Whether the command at INDEX is a background job that was started before an older candidate. */
static bool is_older_job(const struct search *search, size_t index)
{
	const struct author_process *job = step_job(search->commands->items[index]->first);

	for (size_t i = index; job && job->flags & AUTHOR_IN_BACKGROUND && i-- > 0;) {
		const struct step *step = search->commands->items[i]->last;
		if (is_candidate(search, step->command) && !step->is_routine && step->count > 0 &&
		    !(step_job(step)->flags & AUTHOR_IN_BACKGROUND))
			return job->start < step->uptime;
	}
	return false;
}

/* ---- Selecting ------------------------------------------------------------------------------- */

/* Whether the program that has started both the caller and the steps has read something between them. */
static bool begins_part(const struct search *search, const struct step *before,
			const struct step *step)
{
	struct kinship old, new, both;

	if (!is_near(search, before, &old) || !is_near(search, step, &new) ||
	    !commands_find_kin(before->chain, before->count, step->chain, step->count, &both) ||
	    both.second < new.first)
		return false;
	const struct author_process *starter = &step->chain[new.first];
	if (author_leads_terminal(starter) && search->caller.chain[0].group != starter->group)
		return false;
	return (old.first == 0) != (new.first == 0) ||
	       before->chain[old.first].reads != starter->reads;
}

static void select_from(const struct search *search, struct step *first)
{
	struct changes *changes = search->plan->changes;

	for (size_t i = 0; i < changes->steps.count; i++)
		changes->steps.items[i]->is_selected = false;
	for (struct step *step = first; step; step = step->next)
		step->is_selected = true;
	changes_select_steps(changes);
}

/* Returns 1 if the steps of a command from FIRST on have something to undo. */
[[nodiscard]] static int try_from(struct search *search, struct step *first)
{
	select_from(search, first);
	search->tried++;
	const int r = undo_plan_make(search->plan, search->err);
	if (r < 0)
		return r;
	const struct undo_counts counts = undo_plan_count(search->plan);
	return counts.conflicts + counts.returns + counts.changes + counts.removals > 0;
}

static bool is_same_process(const struct step *a, const struct step *b)
{
	return a->count == 0 || b->count == 0 || author_same_process(a->chain, b->chain);
}

/* In `echo hi >f; rm f`, only the last process has an effect. */
[[nodiscard]] static int try_command(struct search *search, const struct command_line *command)
{
	struct step *part = command->first, *process = command->first;

	for (struct step *step = command->first; step->next; step = step->next) {
		part = begins_part(search, step, step->next) ? step->next : part;
		process = is_same_process(step, step->next) ? process : step->next;
	}
	int r = try_from(search, part);
	if (r == 0 && process->number > part->number)
		r = try_from(search, process);
	if (r == 0 && part != command->first) {
		search->proposal->doubt = "the newer part of that command has nothing to undo";
		r = try_from(search, command->first);
	}
	return r;
}

[[nodiscard]] static int check_running(struct search *search, const struct step *step)
{
	struct kinship kin;

	const bool is_ours = is_near(search, step, &kin);
	if (step->count == 0 || step->machine != search->caller.machine ||
	    (is_ours && kin.first == 0))
		return 0;
	const struct author_process *process = &step->chain[is_ours ? kin.first - 1 : 0];
	if (author_leads_terminal(process)) /* another terminal's shell outlives its commands */
		return 0;
	const int r = changes_process_lives(search->plan->changes, process, search->err);
	search->proposal->running = r > 0 ? process : nullptr;
	return r < 0 ? r : 0;
}

/* ---- Searching ------------------------------------------------------------------------------- */

static const char *why_passed_over(const struct search *search, size_t index)
{
	const struct step *step = search->commands->items[index]->last;

	if (step_undoes(step))
		return "the last command was itself an undo";
	return step->is_routine || is_older_job(search, index) ? "" : nullptr;
}

/* Returns 1 if a command of the search's circle has something to undo. */
[[nodiscard]] static int search_circle(struct search *search)
{
	struct proposal *proposal = search->proposal;
	int r = 0;

	*proposal = (struct proposal){};
	search->tried = 0;
	for (size_t i = search->commands->count; r >= 0 && i-- > 0;) {
		const struct command_line *command = search->commands->items[i];
		if (!is_candidate(search, command))
			continue;
		if (proposal->recent_count < PROPOSAL_RECENT_MAX && !command->last->is_routine)
			proposal->recent[proposal->recent_count++] = command;
		if (r > 0 && proposal->recent_count == PROPOSAL_RECENT_MAX)
			break;
		if (r > 0 || search->tried >= TRIED_MAX)
			continue;
		const char *why = why_passed_over(search, i);
		r = why ? 0 : try_command(search, command);
		proposal->command = command;
		if (r == 0 && !proposal->doubt && (!why || *why))
			proposal->doubt = why ? why : "a newer command has nothing to undo";
	}
	return r;
}

/* Loads more until it has found one that the oldest loaded step is no part of. */
[[nodiscard]] static int search_all(struct search *search)
{
	struct changes *changes = search->plan->changes;
	int r = 0;

	for (bool loads = changes->steps.count == 0;; loads = true) {
		undo_plan_done(search->plan);
		if (loads)
			r = changes_load_more(changes, search->err);
		if (r >= 0)
			r = commands_group(changes, search->commands);
		if (r >= 0)
			r = search_circle(search);
		const bool may_be_cut = r > 0 &&
					search->proposal->command->first->first_ns <
						changes->items[0]->time_ns + 2 * (int64_t)SECOND_NS;
		if (r < 0 || changes->is_all || (r > 0 && !may_be_cut) ||
		    (r == 0 && search->tried >= TRIED_MAX))
			return r;
	}
}

int propose(struct undo_plan *plan, struct commands *commands, struct proposal *ret,
	    struct reterr *err)
{
	struct search search = {.plan = plan, .commands = commands, .proposal = ret, .err = err};
	const enum circle widest = plan->options.is_limited ? CIRCLE_ANYBODY : CIRCLE_USER;

	int r = changes_describe_caller(plan->changes, &search.caller, err);
	cut_chain(&search.caller);
	for (; r == 0 && search.circle <= widest; search.circle += r == 0)
		r = search_all(&search);
	if (r == 0)
		return reterr_set(
			err, -ENOENT,
			"none of %s last commands has anything to undo%s; `protofs log` lists all changes",
			widest == CIRCLE_USER ? "your" : "the",
			widest == CIRCLE_USER ? "" : " there");
	if (r < 0)
		return err->code ? r : reterr_set(err, r, "%s", strerror(-r));
	if (!ret->doubt && search.circle != CIRCLE_TERMINAL && !plan->options.is_limited)
		ret->doubt = "it was not given in this terminal";
	if (!ret->doubt && plan->changes->last.now_ns - ret->command->last_ns > OLD_NS)
		ret->doubt = "it is more than ten minutes old";
	return check_running(&search, ret->command->last);
}
