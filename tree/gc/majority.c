/*
 * In a cluster, a change returns only once a majority has stored it. If the followers have less room
 * than the leader, the tree therefore treats its disk as smaller by the difference, log.shortfall.
 * The marks of free_space.c then keep the space for deletions and collections on those disks too.
 */
#include <errno.h>
#include <stdio.h>

#include "tree/gc/collector.h"

constexpr int GAIN_MIN = 64 << 10; /* a smaller gain of room is no reason to wait again */

static void ask(struct collector *gc, bool waits, struct majority_room *ret)
{
	const struct tree_options *options = gc->log->options;

	*ret = (struct majority_room){.size = ROOM_UNLIMITED};
	if (options->room && !gc->log->read_only)
		options->room(options->arg, waits, ret);
}

uint64_t majority_limit(struct collector *gc, uint64_t available, uint64_t *total)
{
	struct majority_room room;

	ask(gc, false, &room);
	const uint64_t shortfall = size_minus(available, room.size);
	atomic_store(&gc->majority_room, room.size);
	atomic_store(&gc->majority_is_pending, room.is_pending);
	atomic_store(&gc->log->shortfall, shortfall);
	*total = disk_shorten(*total, shortfall);
	return available - shortfall;
}

bool majority_await(struct collector *gc)
{
	const uint64_t before = atomic_load(&gc->majority_room);
	struct majority_room room;

	if (atomic_load(&gc->log->shortfall) == 0 && !atomic_load(&gc->majority_is_pending))
		return false;
	ask(gc, true, &room);
	return size_minus(room.size, before) >= GAIN_MIN;
}

/* The text has no size in it, so that the log recognizes a repetition. */
bool majority_explain(struct collector *gc, enum space_use use, uint64_t size, struct reterr *ret)
{
	char members[ROOM_MEMBERS_MAX * sizeof(" and 4294967295")] = "";
	struct majority_room room;
	size_t length = 0;

	if (!gc->log->options->room || free_space_fits_majority(gc, use, size))
		return false;
	ask(gc, false, &room);
	for (unsigned i = 0; i < room.count; i++) {
		const char *last = i + 1 == room.count ? " and " : ", ";
		length += (size_t)snprintf(members + length, sizeof(members) - length, "%s%u",
					   i == 0 ? "" : last, room.members[i]);
	}
	if (room.count > 0)
		(void)reterr_set(
			ret, -ENOSPC,
			"no majority of the cluster has room for writes, since the disk is "
			"full on member%s %s: delete files or snapshots, or free other "
			"space on %s",
			room.count > 1 ? "s" : "", members,
			room.count > 1 ? "those disks" : "that disk");
	return room.count > 0;
}
