/* See show_plan.h. */
#include "cmd/undo/show_plan.h"

#include "cmd/common/print.h"
#include "cmd/undo/show.h"

constexpr int LINES_MAX = 40; /* of one deed */
constexpr int HIDDEN_LINES_MAX = 5;

enum deed {
	MOVE_BACK, /* first, since it can free a name */
	BRING_BACK,
	RESTORE,
	ATTRIBUTES,
	REMOVE_TOO,
	REMOVE,
	KEEP,
	CONFLICT,
	DEEDS
};

static const struct {
	const char *text, *json;
	enum plan_part part;
} deeds[DEEDS] = {
	[MOVE_BACK] = {"move back", "move_back", PART_CHANGES},
	[BRING_BACK] = {"bring back", "bring_back", PART_CHANGES},
	[RESTORE] = {"restore", "restore", PART_CHANGES},
	[ATTRIBUTES] = {"reset", "reset", PART_CHANGES},
	[REMOVE_TOO] = {"remove", "remove", PART_CHANGES},
	[REMOVE] = {"remove", "remove", PART_REMOVALS},
	[KEEP] = {"keep", "keep", PART_SPARED},
	[CONFLICT] = {"conflict", "conflict", PART_CONFLICTS},
};

/* Whether the old file that would return to SLOT has a line as a conflict. */
static bool is_named_as_conflict(const struct slot *slot)
{
	const struct action *old = slot && slot->claimant ? slot->claimant->action : nullptr;

	return old && old->is_wanted && old->conflict && !old->is_implied;
}

/* Returns DEEDS if the line of another action says it all. */
static enum deed deed_of(const struct action *action)
{
	if (action->conflict)
		return action->is_implied ? DEEDS : CONFLICT;
	if (action->is_equal)
		return DEEDS;
	switch (action->name) {
	case NAME_RETURNS:
		return action->replaces ? RESTORE : BRING_BACK;
	case NAME_MOVES:
		return MOVE_BACK;
	case NAME_GOES:
		return REMOVE;
	case NAME_SPARED:
		return is_named_as_conflict(action->node->slot) ? DEEDS : KEEP;
	case NAME_REPLACED:
		return action->is_companion ? REMOVE_TOO : DEEDS;
	case NAME_STAYS:
		break;
	}
	return action->restores_contents ? RESTORE : ATTRIBUTES;
}

static const char *reason_of(const struct action *action)
{
	static const char *const reasons[] = {
		[CONFLICT_NONE] = "it has later work",
		[CONFLICT_CHANGED] = "it has changed since",
		[CONFLICT_IN_THE_WAY] = "another file has its name now",
		[CONFLICT_COMPANION] = "a file that belongs with it has changed since",
		[CONFLICT_NOT_KEPT] = "its old version is not kept",
		[CONFLICT_OPEN] = "a program has it open for writing",
		[CONFLICT_DENIED] = "you may not change it",
	};
	return reasons[action->conflict];
}

static void show_attributes(FILE *out, const struct action *action)
{
	if (action->attributes & JOURNAL_MODE)
		(void)fprintf(out, ", mode %o", action->mode & ALLPERMS);
	if (action->attributes & JOURNAL_OWNER)
		(void)fprintf(out, ", owner %u:%u", action->owner, action->group);
	if (action->attributes & JOURNAL_MTIME)
		(void)fputs(", its time", out);
	if (action->restores_xattrs)
		(void)fputs(", extended attributes", out);
}

static void show_action(FILE *out, const struct undo_plan *plan, const struct action *action,
			size_t inside)
{
	const enum deed deed = deed_of(action);
	const bool is_directory = S_ISDIR(action->node->mode);
	const bool is_new = deed == REMOVE || deed == KEEP;
	char by[4 * SHOWN_TEXT_SIZE];

	(void)fprintf(out, "  %-10s  ", deeds[deed].text);
	if (deed == MOVE_BACK) {
		show_path(out, plan->subject, action->path, is_directory);
		(void)fputs(action->replaces ? " over " : " to ", out);
	}
	show_path(out, plan->subject, is_new ? action->path : action->old_path, is_directory);
	if (inside > 0)
		(void)fprintf(out, " (%zu inside)", inside);
	if (deed == CONFLICT || deed == KEEP)
		(void)fprintf(out, ": %s%s%s", reason_of(action), action->by ? ", in " : "",
			      action->by ? show_change(action->by, by) : "");
	else if (deed == RESTORE)
		(void)fputs(" to its old contents", out);
	else if (action->restores_contents && deed != BRING_BACK)
		(void)fputs(", with its old contents", out);
	if (action->name == NAME_STAYS || action->name == NAME_MOVES)
		show_attributes(out, deed == CONFLICT ? &(struct action){} : action);
	(void)fputc('\n', out);
}

/* How many actions after the one at AT come or go with its directory. The result may exceed RET_SAME. */
static size_t count_inside(const struct undo_plan *plan, size_t at, size_t *ret_same)
{
	const struct action *directory = plan->actions[at];
	const enum deed deed = deed_of(directory);
	size_t end = at + 1;

	*ret_same = 0;
	while ((deed == BRING_BACK || deed == REMOVE) && S_ISDIR(directory->node->mode) &&
	       end < plan->count &&
	       inventory_is_within(plan->actions[end]->old_path, directory->old_path))
		*ret_same += deed_of(plan->actions[end++]) == deed;
	return end - at - 1;
}

static void show_deed(FILE *out, const struct undo_plan *plan, enum deed deed, bool hidden,
		      bool whole)
{
	const size_t max = whole ? SIZE_MAX : hidden ? HIDDEN_LINES_MAX : LINES_MAX;
	size_t count = 0, length = 0, inside = 0;
	const char *first_cut = nullptr;

	for (size_t i = 0; i < plan->count; i++) {
		const struct action *action = plan->actions[i];
		if (deed_of(action) != deed)
			continue;
		i += whole ? 0 : count_inside(plan, i, &inside);
		if (summary_is_hidden(action->old_path) != hidden)
			continue;
		if (count++ < max) {
			show_action(out, plan, action, inside);
			continue;
		}
		length = first_cut ? length : strlen(action->old_path);
		first_cut = first_cut ? first_cut : action->old_path;
		length = show_common_length(first_cut, action->old_path, length);
	}
	if (!first_cut)
		return;
	(void)fprintf(out, "  %-10s  ", "");
	show_more(out, plan->subject, count - max, first_cut, length);
	(void)fputs(", which --dry-run lists\n", out);
}

void show_plan(FILE *out, const struct undo_plan *plan, enum plan_part part, bool whole)
{
	for (enum deed deed = 0; deed < DEEDS; deed++)
		for (int hidden = 0; deeds[deed].part == part && hidden < 2; hidden++)
			show_deed(out, plan, deed, hidden, whole);
}

static void show_action_as_json(struct json_writer *w, const struct undo_plan *plan,
				const struct action *action)
{
	const enum deed deed = deed_of(action);
	char shown[SUBJECT_SHOWN_SIZE];

	json_open(w, JSON_MAP);
	json_name_string(w, "action",
			 deed == RESTORE && action->replaces ? "replace" : deeds[deed].json);
	print_json_name(w, "path",
			undo_show(plan->subject,
				  deed == REMOVE || deed == KEEP ? action->path : action->old_path,
				  shown));
	if (deed == MOVE_BACK)
		print_json_name(w, "from", undo_show(plan->subject, action->path, shown));
	if (deed == CONFLICT || deed == KEEP)
		json_name_string(w, "reason", reason_of(action));
	if ((deed == CONFLICT || deed == KEEP) && action->by)
		show_step_as_json(w, action->by->step);
	json_close(w, JSON_MAP);
}

void show_plan_as_json(struct json_writer *w, const struct undo_plan *plan)
{
	char shown[SUBJECT_SHOWN_SIZE];

	for (int conflicts = 0; conflicts < 2; conflicts++) {
		json_key(w, conflicts ? "conflicts" : "changes");
		json_open(w, JSON_ARRAY);
		for (size_t i = 0; i < plan->count; i++)
			if (deed_of(plan->actions[i]) != DEEDS &&
			    (deed_of(plan->actions[i]) == CONFLICT) == conflicts)
				show_action_as_json(w, plan, plan->actions[i]);
		json_close(w, JSON_ARRAY);
	}
	json_key(w, "copies");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < plan->copies.count; i++) {
		json_open(w, JSON_MAP);
		print_json_name(w, "path", undo_show(plan->subject, plan->copies.items[i], shown));
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
}
