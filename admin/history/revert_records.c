/* Brings records and their directories back. From a snapshot a record gets its old atom, and from the bucket a new one. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/history/revert_internal.h"
#include "admin/records/links.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/fd.h"
#include "tree/snapshot/snapshot_atoms.h"

/* The path below atoms/by-name. */
static const char *name_of(const struct revert_change *change)
{
	return change->path + sizeof(TREE_RECORDS_PATH);
}

/* As for files, a group that cannot be restored gets no more access than other users. */
[[nodiscard]] static int set_owner_and_mode(int fd, uint32_t uid, uint32_t gid, uint32_t mode)
{
	if (geteuid() == 0 && fchown(fd, uid, gid) < 0)
		return -errno;
	const bool has_group = geteuid() == 0 || fchown(fd, (uid_t)-1, gid) == 0;
	const mode_t denied = has_group ? 0 : S_IRWXG & ~((mode & S_IRWXO) << 3);
	return fchmod(fd, mode & ALLPERMS & ~denied) < 0 ? -errno : 0;
}

/* ---- Many records at once -------------------------------------------------------------------- */

bool revert_is_linkable(const struct revert_change *change)
{
	const struct inventory_entry *then = change->then;

	return then && then->record.has_atom &&
	       (geteuid() == 0 || (then->record.uid == geteuid() && then->record.gid == getegid()));
}

int revert_link_records(const struct revert *revert, struct records *records, size_t first)
{
	const struct revert_changes *changes = &revert->changes;
	struct records_link links[BATCH_ITEMS_MAX];
	size_t count = 0;

	for (; count < BATCH_ITEMS_MAX && first + count < changes->count; count++) {
		const struct revert_change *change = &changes->items[first + count];
		if (!revert_is_linkable(change))
			break;
		const struct inventory_entry *then = change->then;
		const struct timespec time = revert_time_of(revert, change);
		links[count] = (struct records_link){
			.name = name_of(change),
			.pointer = then->record.atom,
			.attr = {.mtime_ns = time.tv_nsec == UTIME_NOW ? (int64_t)clock_wall_ns()
								       : moment_ns_of(time),
				 .mode = then->attr.mode,
				 .uid = then->record.uid,
				 .gid = then->record.gid}};
	}
	return records_put_links(records, links, count);
}

/* ---- One record ------------------------------------------------------------------------------ */

/* These two make NAME at PLACE, with the owner and mode of the past. Only atoms/in takes symbolic links. */
[[nodiscard]] static int link_old_atom(const struct revert *revert,
				       const struct revert_place *place,
				       const struct revert_change *change, const char *name)
{
	const struct inventory_entry *then = change->then;
	char path[PATH_MAX], target[PATH_MAX] = "";

	CLEANUP(fd_close) int top = moment_open_top(revert->subject, &revert->past);
	if (top < 0)
		return top;
	(void)snprintf(path, sizeof(path), TREE_LINKS_PATH "/%s", name_of(change));
	CLEANUP(revert_place_done)
	struct revert_place links = revert_place_of(target_mount_of(revert->subject->target)->top,
						    path + sizeof(LAYOUT_DIRECTORY));
	if (links.directory < 0)
		return links.directory;
	if (readlinkat(top, path, target, sizeof(target) - 1) < 0 ||
	    symlinkat(target, links.directory, name) < 0)
		return -errno;
	CLEANUP(fd_close) /* fails if the atom is lost */
	int fd = openat(place->directory, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno
		      : set_owner_and_mode(fd, then->record.uid, then->record.gid, then->attr.mode);
}

[[nodiscard]] static int store_new_atom(const struct revert_place *staged,
					const struct revert_place *place,
					const struct inventory_entry *then, const char *name)
{
	if (staged->directory < 0)
		return staged->directory;
	CLEANUP(fd_close) int from = openat(staged->directory, staged->name, O_RDONLY | O_CLOEXEC);
	if (from < 0)
		return -errno;
	const int to =
		openat(place->directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (to < 0)
		return -errno;
	int r = fd_copy(from, to);
	if (r == 0)
		r = set_owner_and_mode(to, then->record.uid, then->record.gid, then->attr.mode);
	return close(to) < 0 && r == 0 ? -errno : r;
}

/* The temporary name ends as the record's does, because that selects the format. */
int revert_put_record(const struct revert *revert, const struct revert_place *place,
		      const struct revert_change *change, const struct revert_place *staged)
{
	constexpr int TAIL_MAX = 200;
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT}, revert_time_of(revert, change)};
	const size_t length = strlen(place->name);
	const int directory = place->directory;
	char name[NAME_MAX + 1];

	(void)snprintf(name, sizeof(name), STAGE_PREFIX "%.*s", TAIL_MAX,
		       place->name + (length > TAIL_MAX ? length - TAIL_MAX : 0));
	(void)unlinkat(directory, name, 0); /* from a killed attempt */
	int r = revert->past.source == MOMENT_SNAPSHOT
			? link_old_atom(revert, place, change, name)
			: store_new_atom(staged, place, change->then, name);
	if (r == 0 && (utimensat(directory, name, times, AT_SYMLINK_NOFOLLOW) < 0 ||
		       renameat(directory, name, directory, place->name) < 0))
		r = -errno;
	if (r < 0)
		(void)unlinkat(directory, name, 0);
	return r;
}

/* ---- Directories ----------------------------------------------------------------------------- */

int revert_set_record_directory(const struct revert_place *place, const struct version_attr *then)
{
	CLEANUP(fd_close)
	int fd = openat(place->directory, place->name,
			O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return fd < 0 ? -errno : set_owner_and_mode(fd, then->uid, then->gid, then->mode);
}

[[nodiscard]] static int stat_past(const struct revert *revert, const char *path,
				   const struct revert_place *staged, struct stat *ret)
{
	const bool is_staged = revert->past.source != MOMENT_SNAPSHOT;
	CLEANUP(fd_close)
	int top = is_staged ? -1 : moment_open_top(revert->subject, &revert->past);
	const int at = is_staged ? staged->directory : top;

	if (is_staged)
		path = staged->name;
	return at < 0 ? at : fstatat(at, path, ret, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : 0;
}

int revert_make_record_directory(const struct revert *revert, const struct revert_place *place,
				 const char *path, const struct revert_place *staged)
{
	struct stat st = {};

	const int r = stat_past(revert, path, staged, &st);
	if (r < 0)
		return r;
	if (mkdirat(place->directory, place->name, S_IRWXU) < 0)
		return errno == EEXIST ? 0 : -errno;
	const struct version_attr then = {
		.mode = st.st_mode | S_IRWXU, .uid = st.st_uid, .gid = st.st_gid};
	return revert_set_record_directory(place, &then);
}
