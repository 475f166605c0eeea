/* See room.h. */
#include "admin/history/room.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/statvfs.h>

#include "admin/branch/demand.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "base/text/text_size.h"
#include "process/views.h"

void room_add(struct room *room, uint64_t present_bytes, uint64_t old_bytes)
{
	room->growth += (int64_t)old_bytes - (int64_t)present_bytes;
	if (old_bytes > 0 && (room->copies++ == 0 || room->growth > room->peak))
		room->peak = room->growth;
}

/* By how much GROWTH would exceed the quota, which the usage may exceed already. UNKNOWN without the numbers. */
static int64_t lack_of(const struct subject *subject, int64_t growth, int64_t unknown)
{
	CLEANUP(json_free) yajl_val stats = nullptr;

	if (views_read_stats(target_mount_of(subject->target)->top, &stats) < 0 ||
	    json_get_uint(stats, "quota_bytes") == 0)
		return unknown;
	return (int64_t)json_get_uint(stats, "quota_used_bytes") + growth -
	       (int64_t)json_get_uint(stats, "quota_bytes");
}

int room_check(const struct room *room, const struct subject *subject, struct reterr *err)
{
	const int64_t growth = room->peak > 0 ? room->peak : 1;
	char size[TEXT_SIZE_LENGTH];

	if (room->copies == 0)
		return 0;
	CLEANUP(fd_close)
	int top = open(subject->mount.mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct demand demand = {.directory = top, .names = room->copies, .bytes = (uint64_t)growth};
	int r = demand_check(&demand);
	const int64_t lack = r == -EDQUOT ? lack_of(subject, room->peak, growth) : 0;
	if (r == -EDQUOT && room->peak <= 0 && lack <= 0) { /* the files shrink by enough */
		demand.bytes = 0;
		r = demand_check(&demand);
	}
	if (r == -EDQUOT)
		return reterr_set(
			err, r,
			"the old contents need %s more than the quota has left, so nothing was changed: "
			"delete files, or raise it with `protofs config set MNT quota=SIZE`",
			text_size((uint64_t)(lack > 0 ? lack : growth), size));
	if (r == -ENOSPC)
		return reterr_set(
			err, r,
			"the store's disk is full, so nothing was changed. Free some of it soon, since old versions "
			"give way to other writes");
	return 0; /* any other failure recurs at the first change, which reports it better */
}

int room_check_file(const struct subject *subject, const struct stat *present, uint64_t old_bytes)
{
	struct room room = {};

	room_add(&room, demand_bytes_of(present), old_bytes);
	return room_check(&room, subject, &(struct reterr){});
}

int room_check_writable(const struct subject *subject, struct reterr *err)
{
	CLEANUP(json_free) yajl_val stats = nullptr;
	struct statvfs st;

	/* With writers=any, a follower's store is read-only too, but the leader makes its changes. */
	if (!views_shares_locks(subject->mount.mountpoint) &&
	    views_read_stats(target_mount_of(subject->target)->top, &stats) == 0 &&
	    json_is_true(stats, "read_only"))
		return reterr_set(err, -EROFS, "the mount is read-only: %s",
				  json_get_text(stats, "read_only_reason"));
	return statvfs(subject->mount.mountpoint, &st) == 0 && st.f_flag & ST_RDONLY
		       ? reterr_set(err, -EROFS, "the mount is read-only: it has the option ro")
		       : 0;
}
