/* Takes the inventory of the subject in the mount, or in one of its snapshots. */
#include "admin/history/moment.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/branch/stage.h"
#include "admin/history/xattrs.h"
#include "admin/records/links.h"
#include "admin/target/mount.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/node.h"
#include "process/log.h"
#include "tree/hidden.h"
#include "tree/snapshot/snapshot_atoms.h"
#include "tree/snapshot/undo.h"

/* ---- States ---------------------------------------------------------------------------------- */

void moment_done(struct moment *state)
{
	inventory_done(&state->files);
	inventory_done(&state->stages);
	state->depth = MOMENT_UNREAD;
	state->parents = 0;
	state->changed_ns = state->parents_ns = 0;
}

bool moment_names_rescue(const char *name)
{
	return text_after(name, UNDO_PREFIX) && strchr(name, '.');
}

int moment_copy(struct moment *to, const struct moment *from)
{
	moment_done(to);
	*to = *from;
	to->files = to->stages = (struct inventory){};
	const int r = inventory_add_all(&to->files, &from->files);
	return r < 0 ? r : inventory_add_all(&to->stages, &from->stages);
}

int moment_add(const struct subject *subject, struct moment *state, struct inventory_entry entry,
	       const char *path)
{
	const size_t parent = inventory_parent_length(path);

	if (stage_is_name(path + parent + (parent > 0)))
		return inventory_add(&state->stages, entry, path);
	/* A snapshot can catch the temporary name of a record. A leftover in the present is removed. */
	if (state->source != MOMENT_PRESENT && inventory_is_record(path) &&
	    text_after(path + parent + 1, STAGE_PREFIX))
		return 0;
	if (inventory_is_record(path)) { /* whose other attributes depend on the mount */
		const bool is_top = strcmp(path, TREE_RECORDS_PATH) == 0;
		entry.record.uid = entry.attr.uid;
		entry.record.gid = entry.attr.gid;
		if (is_top)
			entry.attr.mode &= S_IFMT;
		if (is_top || !S_ISDIR(entry.attr.mode))
			entry.attr.uid = entry.attr.gid = 0;
		entry.attr.links = 1;
		entry.fingerprint.xattrs = FINGERPRINT_EMPTY.xattrs;
		if (S_ISDIR(entry.attr.mode))
			entry.attr.inode = TREE_NAMES;
	}
	if (subject_excludes(subject, path))
		entry.cover = COVER_EXCLUDED;
	if (!entry.cover)
		moment_add_absent(state, entry.attr.ctime_ns);
	const int r = inventory_add(&state->files, entry, path);
	return r < 0 ? r : S_ISDIR(entry.attr.mode) && !entry.cover;
}

void moment_add_absent(struct moment *state, int64_t parent_ctime_ns)
{
	if (parent_ctime_ns > state->changed_ns)
		state->changed_ns = parent_ctime_ns;
}

void moment_add_parent(struct moment *state, uint64_t inode, int64_t ctime_ns)
{
	state->parents += hash64_of(&inode, sizeof(inode));
	if (ctime_ns > state->parents_ns)
		state->parents_ns = ctime_ns;
}

/* ---- Paths ----------------------------------------------------------------------------------- */

int moment_open_top(const struct subject *subject, const struct moment *state)
{
	char path[sizeof("snap/") + NAME_MAX];

	if (state->source == MOMENT_PRESENT) {
		const int fd = open(subject->mount.mountpoint, O_PATH | O_CLOEXEC);
		return fd < 0 ? -errno : fd;
	}
	(void)snprintf(path, sizeof(path), "snap/%s", state->snapshot);
	const int r = mount_path_open(target_mount_of(subject->target)->top, path);
	return r == -ENOENT ? -ESTALE : r;
}

const char *moment_path(const struct subject *subject, const struct moment *state, const char *path,
			char ret[static PATH_MAX])
{
	const int length =
		state->source == MOMENT_PRESENT
			? snprintf(ret, PATH_MAX, "%s/%s", subject->mount.mountpoint, path)
			: snprintf(ret, PATH_MAX, "%s/snap/%s/%s",
				   target_mount_of(subject->target)->views_path, state->snapshot,
				   path);

	if (length >= PATH_MAX)
		*ret = '\0';
	return ret;
}

/* ---- The inventory --------------------------------------------------------------------------- */

struct reading {
	const struct subject *subject;
	struct moment *state;
	enum moment_depth depth;
	const char *path;    /* the one of the subject that is being read */
	char walk[PATH_MAX]; /* that path for dir_walk() */
	int result;
};

/* The inode in the tree that has the NUMBER of stat(2), or 0. */
static uint64_t inode_in_tree(const struct moment *state, uint64_t number)
{
	const uint64_t inode = number - (state->source == MOMENT_PRESENT
						 ? inode_number_of(node_of_tree(0))
						 : inode_number_in_snapshot(state->snapshot, 0));

	return inode < TREE_INODE_MAX ? inode : 0;
}

static struct inventory_entry entry_of(const struct moment *state, const struct stat *st)
{
	return (struct inventory_entry){.attr = {.inode = inode_in_tree(state, st->st_ino),
						 .size = (uint64_t)st->st_size,
						 .mtime_ns = moment_ns_of(st->st_mtim),
						 .ctime_ns = moment_ns_of(st->st_ctim),
						 .mode = st->st_mode,
						 .uid = st->st_uid,
						 .gid = st->st_gid,
						 .links = (uint32_t)st->st_nlink,
						 .device = (uint32_t)st->st_rdev}};
}

/* Also finds a bind mount of this filesystem, and a mount that is dead or closed to this user. */
static bool is_mounted_over(const struct reading *reading, const struct dir_walk_entry *found)
{
	struct statx st;

	if (reading->state->source != MOMENT_PRESENT || !found->parent)
		return false;
	if (found->error == 0 && found->st.st_dev != reading->subject->mount.device)
		return true;
	return statx(AT_FDCWD, found->path,
		     AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &st) == 0 &&
	       st.stx_attributes & STATX_ATTR_MOUNT_ROOT;
}

/* The walk has failed to list PATH, or to look at it. Returns false unless that closes a directory. */
static bool mark_closed(const struct inventory *files, const char *path)
{
	for (size_t i = files->count; i > 0; i--) {
		struct inventory_entry *entry = &files->entries[i - 1];
		if (inventory_is_within(path, entry->path)) {
			entry->cover = COVER_CLOSED;
			return true;
		}
	}
	return false;
}

[[nodiscard]] static int add_found(struct reading *reading, const struct dir_walk_entry *found,
				   const char *path)
{
	struct moment *state = reading->state;
	struct inventory_entry entry = entry_of(state, &found->st);

	if (is_mounted_over(reading, found)) {
		entry.cover = COVER_MOUNT;
		return moment_add(reading->subject, state, entry, path);
	}
	if (found->error == -ENOENT && state->source == MOMENT_PRESENT)
		return 0; /* deleted meanwhile */
	if (found->error < 0)
		return found->error == -EACCES && mark_closed(&state->files, path) ? 0
										   : found->error;
	if (found->parent &&
	    (inode_number_is_view(found->st.st_ino) || entry.attr.inode == TREE_SPACE))
		return 0;
	return moment_add(reading->subject, state, entry, path);
}

/* A directory of records in a snapshot. The daemon describes many of them in one call. */
struct records_reading {
	const struct reading *reading;
	struct dir_iter directory;
	const char *path;
};

[[nodiscard]] static int read_records(const struct reading *reading, int at, const char *name,
				      const char *path);

static int add_link(void *arg, const struct records_link *link)
{
	const struct records_reading *parent = arg;
	const struct reading *reading = parent->reading;
	struct inventory_entry entry = {
		.attr = {.inode = inode_in_tree(reading->state, link->attr.inode_number),
			 .size = link->attr.size,
			 .mtime_ns = link->attr.mtime_ns,
			 .ctime_ns = link->attr.ctime_ns,
			 .mode = link->attr.mode,
			 .uid = link->attr.uid,
			 .gid = link->attr.gid},
		.record = {.atom = link->pointer, .has_atom = !link->is_lost}};
	char path[PATH_MAX];
	struct stat st;

	if (snprintf(path, sizeof(path), "%s/%s", parent->path, link->name) >= PATH_MAX)
		return -ENAMETOOLONG;
	if (link->directory) {
		if (fstatat(parent->directory.fd, link->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
			return -errno;
		entry = entry_of(reading->state, &st);
	}
	const int r = moment_add(reading->subject, reading->state, entry, path);
	return r > 0 ? read_records(reading, parent->directory.fd, link->name, path) : r;
}

/* Adds the contents of PATH, which is NAME in AT. The depth of records bounds the recursion. */
static int read_records(const struct reading *reading, int at, const char *name, const char *path)
{
	struct records_reading records = {.reading = reading, .path = path};

	int r = faccessat(at, name, X_OK, AT_EACCESS) < 0
			? -errno
			: dir_iter_open(at, name, &records.directory);
	if (r < 0)
		return r == -EACCES && mark_closed(&reading->state->files, path) ? 0 : r;
	r = records_list_links(&records.directory, add_link, &records);
	dir_iter_close(&records.directory);
	return r;
}

static enum dir_walk_step visit(void *arg, const struct dir_walk_entry *found)
{
	struct reading *reading = arg;
	const char *below = found->path + strlen(reading->walk);
	char path[PATH_MAX];

	const bool fits = snprintf(path, sizeof(path), "%s%s", reading->path,
				   below + (!*reading->path && *below)) < PATH_MAX;
	int r = fits ? add_found(reading, found, path) : -ENAMETOOLONG;
	if (r > 0 && reading->depth == MOMENT_WHOLE && reading->state->source == MOMENT_SNAPSHOT &&
	    inventory_is_record(path))
		r = read_records(reading, AT_FDCWD, found->path, path);
	if (r == -ENAMETOOLONG)
		log_error(
			"the paths below '%.300s' are too long; `revert --exclude` leaves them out",
			path);
	if (r < 0) {
		reading->result = r;
		return DIR_WALK_STOP;
	}
	if (r > 0 && reading->depth == MOMENT_SHALLOW)
		reading->state->depth = MOMENT_SHALLOW;
	return r > 0 && reading->depth == MOMENT_WHOLE ? DIR_WALK_CONTINUE : DIR_WALK_SKIP;
}

/* Notes the directories of the path that come before REST. */
[[nodiscard]] static int read_parents(const struct reading *reading, int top, const char *rest)
{
	char path[PATH_MAX];
	struct stat st;

	if (inventory_is_record(reading->path))
		return 0;
	(void)snprintf(path, sizeof(path), "%.*s%s", (int)(rest - reading->path), reading->path,
		       *rest ? "" : "/");
	for (char *slash; (slash = strrchr(path, '/')) && slash > path;) {
		*slash = '\0';
		if (fstatat(top, path, &st, 0) < 0)
			return -errno;
		moment_add_parent(reading->state, entry_of(reading->state, &st).attr.inode,
				  moment_ns_of(st.st_ctim));
	}
	return 0;
}

[[nodiscard]] static int read_path(struct reading *reading, int top)
{
	struct moment *state = reading->state;
	const char *rest = reading->path;
	struct stat st;

	/* In the standard layout, a symbolic link leads from LAYOUT_DIRECTORY to the views. */
	if (state->source == MOMENT_PRESENT && inventory_is_record(rest)) {
		top = target_mount_of(reading->subject->target)->top;
		rest += sizeof(LAYOUT_DIRECTORY);
	}
	CLEANUP(fd_close) int directory = mount_path_descend(top, &rest);
	int r = directory < 0 ? directory : read_parents(reading, top, rest);
	if (r < 0)
		return r;
	if (!*rest) {
		(void)snprintf(reading->walk, sizeof(reading->walk), "/proc/self/fd/%d", directory);
		dir_walk(reading->walk, visit, reading);
		return reading->result;
	}
	r = strchr(rest, '/')                                        ? -ENOENT
	    : fstatat(directory, rest, &st, AT_SYMLINK_NOFOLLOW) < 0 ? -errno
								     : 0;
	if (r == 0)
		r = moment_add(reading->subject, state, entry_of(state, &st), reading->path);
	if (r != -ENOENT)
		return r < 0 ? r : 0;
	if (fstat(directory, &st) < 0)
		return -errno;
	moment_add_absent(state, moment_ns_of(st.st_ctim));
	return 0;
}

int moment_read(const struct subject *subject, struct moment *state, enum moment_depth depth)
{
	struct reading reading = {.subject = subject, .state = state, .depth = depth};

	if (state->depth >= depth)
		return 0;
	moment_done(state);
	CLEANUP(fd_close) int top = moment_open_top(subject, state);
	int r = top < 0 ? top : 0;
	state->depth = MOMENT_WHOLE; /* unless the walk meets a directory that it does not enter */
	for (size_t i = 0; r == 0 && i < subject->count; i++) {
		reading.path = subject->paths[i].path;
		r = read_path(&reading, top);
	}
	inventory_sort(&state->files);
	if (r < 0)
		moment_done(state);
	return r;
}

/* ---- Fingerprints ---------------------------------------------------------------------------- */

static uint64_t contents_of_link(const char *path)
{
	struct fingerprint fingerprint = FINGERPRINT_EMPTY;
	uint8_t target[PATH_MAX];

	const ssize_t size = readlink(path, (char *)target, sizeof(target));
	if (size < 0)
		return 0;
	fingerprint_add_target(&fingerprint, (struct slice){target, (size_t)size});
	return fingerprint.contents;
}

/* 0 if it is unknown. */
static uint64_t contents_of_file(const char *path)
{
	char text[sizeof("18446744073709551615")] = "";
	uint64_t contents;

	return lgetxattr(path, EQUALITY_CONTENTS_XATTR, text, sizeof(text) - 1) > 0 &&
			       decimal_parse(text, &contents) == 0
		       ? contents
		       : 0;
}

static uint64_t contents_of(const struct subject *subject, const struct moment *state,
			    const struct inventory_entry *entry)
{
	const char *record = text_after(entry->path, TREE_RECORDS_PATH "/");
	char link[PATH_MAX], path[PATH_MAX];

	if (record && !S_ISDIR(entry->attr.mode)) {
		(void)snprintf(link, sizeof(link), TREE_LINKS_PATH "/%s", record);
		return contents_of_link(moment_path(subject, state, link, path));
	}
	if (S_ISLNK(entry->attr.mode))
		return contents_of_link(moment_path(subject, state, entry->path, path));
	if (S_ISREG(entry->attr.mode) && entry->attr.size > 0)
		return contents_of_file(moment_path(subject, state, entry->path, path));
	return FINGERPRINT_EMPTY.contents;
}

static uint64_t xattrs_of(const char *path)
{
	CLEANUP(export_entry_done) struct export_entry entry = {};
	struct fingerprint fingerprint = FINGERPRINT_EMPTY;

	if (xattrs_load(path, &entry) < 0)
		return 0;
	for (size_t i = 0; i < entry.xattr_count; i++)
		fingerprint_add_xattr(&fingerprint, entry.xattrs[i].name,
				      buf_slice(&entry.xattrs[i].value));
	return fingerprint.xattrs;
}

void moment_read_fingerprint(const struct subject *subject, const struct moment *state,
			     struct inventory_entry *entry)
{
	char path[PATH_MAX];

	if (!entry->fingerprint.contents)
		entry->fingerprint.contents = contents_of(subject, state, entry);
	if (!entry->fingerprint.xattrs)
		entry->fingerprint.xattrs =
			xattrs_of(moment_path(subject, state, entry->path, path));
}
