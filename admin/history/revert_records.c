/* Brings records and their directories back. From a snapshot a record gets its old atom, and from the bucket a new one. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/history/revert_internal.h"
#include "base/fd.h"
#include "tree/snapshot/snapshot_atoms.h"

[[nodiscard]] static int link_old_atom(const struct revert *revert, int links, const char *record,
				       const char *name)
{
	char path[PATH_MAX], target[PATH_MAX] = "";
	struct stat st;

	CLEANUP(fd_close) int top = moment_open_top(revert->subject, &revert->past);
	if (top < 0)
		return top;
	(void)snprintf(path, sizeof(path), TREE_RECORDS_PATH "/%s", record);
	CLEANUP(fd_close)
	int atom = openat(top, path, O_RDONLY | O_CLOEXEC); /* fails if it is lost */
	if (atom < 0)
		return -errno;
	(void)snprintf(path, sizeof(path), TREE_LINKS_PATH "/%s", record);
	if (readlinkat(top, path, target, sizeof(target) - 1) < 0 ||
	    symlinkat(target, links, name) < 0 || fstat(atom, &st) < 0)
		return -errno;
	return geteuid() == 0 &&
			       fchownat(links, name, st.st_uid, st.st_gid, AT_SYMLINK_NOFOLLOW) < 0
		       ? -errno
		       : 0;
}

[[nodiscard]] static int store_new_atom(const struct revert_place *staged, int links,
					const char *name)
{
	if (staged->directory < 0)
		return staged->directory;
	CLEANUP(fd_close) int from = openat(staged->directory, staged->name, O_RDONLY | O_CLOEXEC);
	if (from < 0)
		return -errno;
	const int to = openat(links, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (to < 0)
		return -errno;
	const int r = fd_copy(from, to);
	return close(to) < 0 && r == 0 ? -errno : r;
}

/* The temporary name ends as the record's does, because that selects the format. */
int revert_put_record(const struct revert *revert, const struct revert_place *place,
		      const struct revert_change *change, const struct revert_place *staged)
{
	constexpr int TAIL_MAX = 200;
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
					 revert->options.touch
						 ? (struct timespec){.tv_nsec = UTIME_NOW}
						 : export_timespec(change->then->attr.mtime_ns)};
	const char *record = change->path + sizeof(TREE_RECORDS_PATH);
	const size_t length = strlen(place->name);
	const int links = place->directory;
	char name[NAME_MAX + 1];

	(void)snprintf(name, sizeof(name), STAGE_PREFIX "%.*s", TAIL_MAX,
		       place->name + (length > TAIL_MAX ? length - TAIL_MAX : 0));
	(void)unlinkat(links, name, 0); /* from a killed attempt */
	int r = revert->past.source == MOMENT_SNAPSHOT ? link_old_atom(revert, links, record, name)
						       : store_new_atom(staged, links, name);
	if (r == 0 && (utimensat(links, name, times, AT_SYMLINK_NOFOLLOW) < 0 ||
		       renameat(links, name, links, place->name) < 0))
		r = -errno;
	if (r < 0)
		(void)unlinkat(links, name, 0);
	return r;
}

int revert_set_record_directory(const struct revert_place *place, const struct version_attr *then)
{
	CLEANUP(fd_close)
	int fd = openat(place->directory, place->name,
			O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0 || (geteuid() == 0 && fchown(fd, then->uid, then->gid) < 0))
		return -errno;
	/* As for files, a group that cannot be restored gets no more access than other users. */
	const bool has_group = geteuid() == 0 || fchown(fd, (uid_t)-1, then->gid) == 0;
	const mode_t denied = has_group ? 0 : S_IRWXG & ~((then->mode & S_IRWXO) << 3);
	return fchmod(fd, then->mode & ALLPERMS & ~denied) < 0 ? -errno : 0;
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
