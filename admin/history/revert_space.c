/* Checks that a revert fits, and explains it if not; see revert_space.h. */
#include "admin/history/revert_space.h"

#include <errno.h>

#include "admin/branch/demand.h"
#include "admin/history/revert_internal.h"
#include "admin/history/room.h"

int revert_space_check(const struct revert *revert, int directory)
{
	struct demand demand = {.directory = directory, .names = revert->changes.count};

	/* Any other failure recurs at the first write, which reports it better. */
	return revert->past.source == MOMENT_SNAPSHOT && demand_check(&demand) == -ENOSPC ? -ENOSPC
											  : 0;
}

static uint64_t bytes_of(const struct revert *revert, const struct moment *moment,
			 const struct inventory_entry *entry)
{
	char path[PATH_MAX];
	struct stat st;

	return moment->source != MOMENT_BUCKET &&
			       lstat(moment_path(revert->subject, moment, entry->path, path),
				     &st) == 0
		       ? demand_bytes_of(&st)
		       : entry->attr.size;
}

int revert_space_check_rewrites(const struct revert *revert)
{
	struct room room = {};

	for (size_t i = 0; i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (change->rewrites && !revert_keeps_contents(change))
			room_add(&room, bytes_of(revert, &revert->present, change->kept),
				 bytes_of(revert, &revert->past, change->then));
	}
	return room_check(&room, revert->subject, revert->err);
}

int revert_space_explain(const struct revert *revert, int r)
{
	if (r == -EDQUOT && !revert->options.to)
		return reterr_set(
			revert->err, r,
			"the quota has no room for the files that return, beside those that they replace: "
			"raise it with `protofs config set MNT quota=SIZE`, or use --to with a path on another filesystem");
	if (r == -ENOSPC && !revert->options.to)
		return reterr_set(
			revert->err, r,
			"the store's disk is full, so nothing was changed. Free some of it, or use --to with a path on another disk. "
			"Do that soon, since undo snapshots give way to other writes");
	return r;
}
