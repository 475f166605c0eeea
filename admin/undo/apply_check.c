/* Finds what would stop a plan half-way, apart from its conflicts. */
#include <fcntl.h>

#include "admin/branch/demand.h"
#include "admin/history/room.h"
#include "admin/undo/plan_internal.h"
#include "base/compare.h"

/* Both return 0 if the file cannot be examined. */
static uint64_t kept_bytes(const struct undo_plan *plan, const struct change *change)
{
	char name[KEPT_NAME_SIZE];
	struct stat st;

	return change && !change_is_of_record(change) &&
			       fstatat(plan->files.kept, undo_kept_name(change, name), &st,
				       AT_SYMLINK_NOFOLLOW) == 0
		       ? demand_bytes_of(&st)
		       : 0;
}

static uint64_t present_bytes(struct undo_plan *plan, const struct action *action)
{
	struct stat st;

	if (action->node->is_gone)
		return kept_bytes(plan, action->node->removal);
	return undo_files_stat(&plan->files, action->path, &st) == 0 ? demand_bytes_of(&st) : 0;
}

/* The most that the first SIZE bytes of a file take, if the whole file takes BYTES. */
static uint64_t bytes_of_first(uint64_t size, uint64_t bytes)
{
	const struct stat dense = {.st_blocks = (blkcnt_t)((size + S_BLKSIZE - 1) / S_BLKSIZE)};

	return min_u64(bytes, demand_bytes_of(&dense));
}

uint64_t undo_copy_bytes(const struct undo_plan *plan, const struct version_of *version)
{
	return bytes_of_first(version->size, kept_bytes(plan, version->copy));
}

static uint64_t old_bytes(struct undo_plan *plan, const struct action *action)
{
	if (!action->restores_contents)
		return action->name == NAME_RETURNS ? present_bytes(plan, action) : 0;
	return action->contents.copy
		       ? undo_copy_bytes(plan, &action->contents)
		       : bytes_of_first(action->contents.size, present_bytes(plan, action));
}

/* The quota refuses no rename, but a file that returns counts from then on. */
static int64_t growth_by_name(struct undo_plan *plan, const struct action *action)
{
	const struct trace_node *node = action->node,
				*heir = node->slot ? node->slot->claimant : nullptr;

	if (action->name == NAME_RETURNS)
		return (int64_t)present_bytes(plan, action);
	const bool goes_at_once = action->name == NAME_REPLACED && heir && !S_ISDIR(heir->mode);
	return goes_at_once ? -(int64_t)present_bytes(plan, action) : 0;
}

/* Follows the order of the work: the copies beside conflicts, the names, and then the contents. */
[[nodiscard]] static int check_room(struct undo_plan *plan, struct reterr *err)
{
	struct room room = {};
	bool copies = false;

	for (size_t i = 0; i < plan->count; i++) {
		const struct action *action = plan->actions[i];
		copies |= action->restores_contents;
		if (action->conflict && S_ISREG(action->node->mode))
			room_add(&room, 0, old_bytes(plan, action));
	}
	for (size_t i = 0; copies && i < plan->count; i++)
		if (!plan->actions[i]->conflict && S_ISREG(plan->actions[i]->node->mode))
			room.growth += growth_by_name(plan, plan->actions[i]);
	for (size_t i = plan->count; i-- > 0;) {
		const struct action *action = plan->actions[i];
		if (action->conflict || !action->restores_contents)
			continue;
		const uint64_t present = present_bytes(plan, action), old = old_bytes(plan, action);
		if (action->contents.copy)
			room_add(&room, present, old);
		else /* a truncation */
			room.growth -= (int64_t)size_minus(present, old);
	}
	return room_check(&room, plan->subject, err);
}

int undo_check(struct undo_plan *plan, struct reterr *err)
{
	const int r = room_check_writable(plan->subject, err);

	return r < 0 ? r : check_room(plan, err);
}
