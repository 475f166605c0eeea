/*
 * Two kinds of step follow each mistake in a terminal, and would hide it: a shell appends to its history,
 * and a prompt's `git status` refreshes the index. They are commands of their own, which a bare `undo`
 * passes over. Their numbers undo them like any other.
 *
 * A *scratch* file is a hidden one that a process has made and later removed, such as an editor's swap file.
 * It conflicts with nothing, and a bare `undo` leaves it out.
 */
#include <sys/stat.h>

#include "admin/undo/commands.h"

static const char *name_of(const struct change *change)
{
	const char *slash = strrchr(change->path, '/');

	return slash ? slash + 1 : change->path;
}

static bool is_refresh(const struct step *step)
{
	uint64_t old_size = 0;

	if (strcmp(step_program(step), "git") != 0)
		return false;
	for (const struct change *change = step->changes; change; change = change->next_of_step) {
		if (strcmp(name_of(change), "index.lock") == 0)
			continue;
		if (strcmp(name_of(change), "index") != 0)
			return false;
		if (change->kind == JOURNAL_REMOVED)
			old_size = change->size;
		else if (change->kind != JOURNAL_MOVED_TO || change->size != old_size)
			return false;
	}
	return true;
}

static bool is_by_shell(const struct step *step)
{
	return step->count > 0 && author_leads_terminal(&step->chain[0]);
}

/* Whether shells keep adding to the hidden file of CHANGE. */
static bool is_history(const struct changes *changes, const struct change *change)
{
	constexpr int SEARCHED_MAX = 16;
	const struct change *other = changes_first_of_inode(changes, change->inode);

	if (change->kind == JOURNAL_WRITTEN ? change->flags != 0 : change->kind != JOURNAL_ADDED)
		return false;
	for (int i = 0; other && i < SEARCHED_MAX; other = other->next_of_inode, i++)
		if (other->step != change->step && is_by_shell(other->step) &&
		    (other->kind == JOURNAL_ADDED || other->kind == JOURNAL_WRITTEN))
			return true;
	return false;
}

/* Such as a lock. */
static bool is_temporary(const struct changes *changes, const struct change *change)
{
	const struct change *first = changes_first_of_inode(changes, change->inode);

	return first->kind == JOURNAL_ADDED && first->next_of_inode &&
	       first->next_of_inode->kind == JOURNAL_REMOVED &&
	       first->step == first->next_of_inode->step;
}

static bool is_routine_of_shell(const struct changes *changes, const struct step *step)
{
	if (!is_by_shell(step))
		return false;
	for (const struct change *change = step->changes; change; change = change->next_of_step)
		if (*name_of(change) != '.' ||
		    !(is_history(changes, change) || is_temporary(changes, change)))
			return false;
	return true;
}

/* FIRST is the first change of its inode. */
static bool is_scratch(const struct change *first)
{
	const struct change *change = first;

	if (first->kind != JOURNAL_ADDED || !S_ISREG(first->mode) || first->step->count == 0)
		return false;
	for (; *name_of(change) == '.' && change->step->count > 0 &&
	       author_same_process(change->step->chain, first->step->chain);
	     change = change->next_of_inode)
		if (!change->next_of_inode)
			return change->kind == JOURNAL_REMOVED;
	return false;
}

void routine_mark(struct changes *changes)
{
	for (size_t i = 0; i < changes->count; i++) {
		struct change *change = changes->items[i];
		const struct change *first = changes_first_of_inode(changes, change->inode);
		change->is_scratch = change == first ? is_scratch(first) : first->is_scratch;
	}
	for (size_t i = 0; i < changes->steps.count; i++) {
		struct step *step = changes->steps.items[i];
		step->is_refresh = is_refresh(step);
		step->is_routine = step->is_refresh || is_routine_of_shell(changes, step);
	}
}
