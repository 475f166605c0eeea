/* See commands.h. */
#include "admin/undo/commands.h"

#include <stdlib.h>

#include "base/array.h"

constexpr int64_t PAUSE_NS = 1100000000; /* a busy writer has an entry in each second */
constexpr int OPEN_MAX = 64;             /* so many commands can run at once */

void commands_done(struct commands *commands)
{
	for (size_t i = 0; i < commands->count; i++)
		free(commands->items[i]);
	free((void *)commands->items);
	*commands = (struct commands){};
}

bool commands_find_kin(const struct author_process *first, size_t first_count,
		       const struct author_process *second, size_t second_count,
		       struct kinship *ret)
{
	for (ret->first = 0; ret->first < first_count; ret->first++)
		for (ret->second = 0; ret->second < second_count; ret->second++)
			if (author_same_process(&first[ret->first], &second[ret->second]))
				return true;
	return false;
}

const struct author_process *step_job(const struct step *step)
{
	size_t at = 0;

	while (at + 1 < step->count && step->chain[at + 1].group == step->chain[0].group)
		at++;
	return step->count > 0 ? &step->chain[at] : nullptr;
}

bool steps_share_job(const struct step *a, const struct step *b)
{
	return a->count > 0 && b->count > 0 && a->machine == b->machine &&
	       author_same_process(step_job(a), step_job(b)) && !author_leads_terminal(step_job(a));
}

enum input { INPUT_NONE, INPUT_AWAITED, INPUT_UNKNOWN };

static enum input input_between(const struct author_process *before,
				const struct author_process *after)
{
	if (before->reads + before->writes == 0 || after->reads + after->writes == 0)
		return INPUT_UNKNOWN;
	return before->reads != after->reads && before->writes != after->writes ? INPUT_AWAITED
										: INPUT_NONE;
}

/* The process of STEP's chain that SHARED has started, or SHARED itself. */
static const struct author_process *below(const struct step *step, size_t shared)
{
	return &step->chain[shared > 0 ? shared - 1 : 0];
}

/* A shell starts the programs of one line in turn, in its own session, and in the foreground. */
static bool is_next_of_line(const struct author_process *shell, const struct author_process *old,
			    const struct author_process *new)
{
	return old->session == shell->session && new->session == shell->session &&
	       (old == shell || !(old->flags & AUTHOR_IN_BACKGROUND)) &&
	       !(new->flags &AUTHOR_IN_BACKGROUND);
}

static bool continues(const struct step *before, const struct step *step)
{
	const bool has_paused = step->first_ns - before->last_ns > PAUSE_NS;
	struct kinship kin;

	if (before->machine != step->machine || before->member != step->member ||
	    before->uid != step->uid || before->is_routine != step->is_routine ||
	    step_undoes(before) != step_undoes(step))
		return false;
	if (before->count == 0 || step->count == 0)
		return before->count == step->count && !has_paused;
	if (!commands_find_kin(before->chain, before->count, step->chain, step->count, &kin))
		return false;
	const struct author_process *shared = &before->chain[kin.first];
	const struct author_process *old = below(before, kin.first), *new = below(step, kin.second);
	const enum input input = input_between(shared, &step->chain[kin.second]);
	if (step_undoes(step))
		return kin.first == 0 && kin.second == 0;
	if (old->group != new->group)
		return is_next_of_line(shared, old, new) && input != INPUT_AWAITED &&
		       (!has_paused ||
			(input == INPUT_NONE && shared->flags & AUTHOR_HAS_TERMINAL));
	if (old->group != shared->group) /* a pipeline */
		return true;
	const bool is_typed = author_leads_terminal(shared) && input == INPUT_AWAITED;
	return input == INPUT_NONE || (!has_paused && !is_typed);
}

/* Returns the command that STEP continues, or nullptr. OPEN has the last ones that grew, newest first. */
static struct command_line *find_open(struct command_line *open[static OPEN_MAX],
				      const struct step *step, size_t *ret_at)
{
	const struct step *undo = nullptr; /* it has ended the commands of its session */

	for (*ret_at = 0; *ret_at < OPEN_MAX - 1 && open[*ret_at]; ++*ret_at) {
		const struct step *last = open[*ret_at]->last;
		const bool has_ended = undo && last->count > 0 &&
				       last->chain->session == undo->chain->session &&
				       !author_same_process(last->chain, step->chain);
		if (continues(last, step) && !has_ended)
			return open[*ret_at];
		undo = !undo && step->count > 0 && step_undoes(last) ? last : undo;
	}
	return nullptr;
}

int commands_group(struct changes *changes, struct commands *commands)
{
	struct command_line *open[OPEN_MAX] = {};
	size_t at;

	commands_done(commands);
	routine_mark(changes);
	for (size_t i = 0; i < changes->steps.count; i++) {
		struct step *step = changes->steps.items[i];
		struct command_line *command = find_open(open, step, &at);
		if (command) {
			command->last->next = step;
		} else {
			command = calloc(1, sizeof(*command));
			if (!command || ARRAY_APPEND(commands, items, command) < 0) {
				free(command);
				return -ENOMEM;
			}
			command->first = step;
		}
		command->last = step;
		command->last_ns = step->last_ns > command->last_ns ? step->last_ns
								    : command->last_ns;
		step->command = command;
		step->next = nullptr;
		memmove((void *)(open + 1), (void *)open, at * sizeof(*open));
		open[0] = command;
	}
	return 0;
}
