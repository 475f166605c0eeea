/* Changes the files and directories that a revert keeps. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/branch/copy_tree.h"
#include "admin/branch/demand.h"
#include "admin/branch/mount_path.h"
#include "admin/export/attributes.h"
#include "admin/history/revert_internal.h"
#include "admin/history/room.h"
#include "admin/history/xattrs.h"
#include "base/clock.h"
#include "base/fd.h"
#include "tree/acl.h"

/* ---- Places ---------------------------------------------------------------------------------- */

struct revert_place revert_place_of(int at, const char *path)
{
	struct revert_place place = {.directory = -ENAMETOOLONG};
	const size_t length = inventory_parent_length(path);
	char parent[PATH_MAX];

	if (snprintf(parent, sizeof(parent), "%.*s", (int)length, path) < PATH_MAX &&
	    snprintf(place.name, sizeof(place.name), "%s",
		     *path ? path + length + (length > 0) : ".") <= NAME_MAX)
		place.directory = mount_path_open(at, parent);
	return place;
}

struct revert_place revert_place_to_change(int at, const char *path)
{
	struct revert_place place = revert_place_of(at, path);
	struct stat st;

	if (place.directory >= 0 && geteuid() != 0 && fstat(place.directory, &st) == 0 &&
	    !(st.st_mode & S_IWUSR) && fchmodat(place.directory, ".", st.st_mode | S_IWUSR, 0) == 0)
		place.old_mode = st.st_mode;
	return place;
}

/* If the mode cannot be restored, the directory differs from its past, and a repeated revert sets it. */
void revert_place_done(struct revert_place *place)
{
	if (place->old_mode)
		(void)!fchmodat(place->directory, ".", place->old_mode, 0);
	fd_close(&place->directory);
}

/* ---- Attributes ------------------------------------------------------------------------------ */

/* Two modes can be intersected only if they are about the same users. Otherwise only the owner remains. */
int revert_narrow(int fd, const struct revert_change *change)
{
	const struct inventory_entry *now = change->rewrites ? change->kept : change->now;
	const struct inventory_entry *then = change->then;
	const bool is_comparable = now->attr.uid == then->attr.uid &&
				   now->attr.gid == then->attr.gid &&
				   then->fingerprint.xattrs != 0 &&
				   now->fingerprint.xattrs == then->fingerprint.xattrs;
	const mode_t owner = S_ISDIR(now->attr.mode) ? S_IRWXU : S_IRUSR | S_IWUSR;
	const mode_t shared = is_comparable ? now->attr.mode & then->attr.mode & ALLPERMS : 0;

	if (fchmod(fd, owner | shared | ((now->attr.mode | then->attr.mode) & S_ISVTX)) < 0)
		return -errno;
	return geteuid() == 0 && now->attr.uid != then->attr.uid && fchown(fd, 0, (gid_t)-1) < 0
		       ? -errno
		       : 0;
}

int revert_set_attributes(const struct revert *revert, int fd, const struct revert_change *change,
			  const struct revert_place *staged)
{
	CLEANUP(export_entry_done) struct export_entry entry = {};
	const struct version_attr *then = &change->then->attr;
	char path[PATH_MAX], shown[SUBJECT_SHOWN_SIZE];
	struct reterr why = {};
	struct stat copy, st;

	(void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", staged->directory, staged->name);
	if (lstat(path, &copy) < 0 || fstat(fd, &st) < 0)
		return -errno;
	int r = xattrs_load(path, &entry);
	if (r == 0)
		r = xattrs_remove_others(fd, &entry);
	if (r < 0)
		return r;
	/* A directory keeps its time, by which other tools notice a new listing. */
	entry.attr = (struct tree_attr){
		.mode = copy.st_mode,
		.uid = then->uid,
		.gid = then->gid,
		.atime_ns = moment_ns_of(st.st_atim),
		.mtime_ns = moment_ns_of(S_ISDIR(st.st_mode) ? st.st_mtim : copy.st_mtim)};
	return attributes_apply(&(struct new_file){.fd = fd}, &entry, &why)
		       ? 0
		       : reterr_set(revert->err, why.code, "'%.200s': %s",
				    revert_show(revert, change->path, shown), why.text);
}

/* ---- Rewriting ------------------------------------------------------------------------------- */

/* Returns a descriptor. Its lease makes other opens wait until it is closed. */
[[nodiscard]] static int open_leased(const struct revert_place *place,
				     const struct version_attr *attr)
{
	const int flags = O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;

	if (geteuid() != 0 && (attr->mode & (S_IRUSR | S_IWUSR)) != (S_IRUSR | S_IWUSR) &&
	    fchmodat(place->directory, place->name, attr->mode | S_IRUSR | S_IWUSR,
		     AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	CLEANUP(fd_close) int fd = openat(place->directory, place->name, flags);
	if (fd < 0 || fcntl(fd, F_SETLEASE, F_WRLCK) < 0)
		return errno == EAGAIN ? -ETXTBSY : -errno;
	return fd_take(&fd);
}

bool revert_keeps_contents(const struct revert_change *change)
{
	const struct inventory_entry *now = change->kept, *then = change->then;

	return now->attr.size == then->attr.size && then->fingerprint.contents &&
	       now->fingerprint.contents == then->fingerprint.contents;
}

[[nodiscard]] static int empty_if_room(const struct revert *revert, int fd,
				       const struct revert_place *staged)
{
	struct stat present, old;

	if (fstat(fd, &present) < 0 ||
	    fstatat(staged->directory, staged->name, &old, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	const int r = room_check_file(revert->subject, &present, demand_bytes_of(&old));
	return r == 0 && ftruncate(fd, 0) < 0 ? -errno : r;
}

/* This is not atomic. If the command is killed, the file differs from its past, and a repeat repairs it. */
int revert_rewrite(const struct revert *revert, const struct revert_change *change,
		   const struct revert_place *place, const struct revert_place *staged)
{
	const struct inventory_entry *now = change->kept, *then = change->then;
	const bool has_contents = revert_keeps_contents(change);

	CLEANUP(fd_close) int fd = open_leased(place, &now->attr);
	int r = fd < 0 ? fd : revert_narrow(fd, change);
	if (r == 0 && !has_contents)
		r = empty_if_room(revert, fd, staged);
	if (r == 0 && !has_contents && then->attr.size > 0) {
		CLEANUP(fd_close)
		int from = openat(staged->directory, staged->name, O_RDONLY | O_CLOEXEC);
		r = from < 0 ? -errno : copy_tree_data(from, fd, (off_t)then->attr.size, nullptr);
	}
	return r < 0 ? r : revert_set_attributes(revert, fd, change, staged);
}
