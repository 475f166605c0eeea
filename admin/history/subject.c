/* Finds a path in the mount, in its snapshots and in its bucket, and takes its inventory there. */
#include "admin/history/subject.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/branch/stage.h"
#include "admin/export/selection.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/dir_iter.h"
#include "base/fd.h"
#include "base/hash.h"
#include "cloud/backend/memo.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/node.h"
#include "store/config/settings.h"
#include "tree/hidden.h"
#include "tree/snapshot_atoms.h"

/* ---- The subject ----------------------------------------------------------------------------- */

static bool is_view(const struct stat *st)
{
	return st->st_ino < NODE_FIXED_MAX && st->st_ino != inode_number_of(NODE_TOP);
}

static bool take_component(const char **path, const char *name)
{
	if (!selection_is_below(*path, name))
		return false;
	*path += strlen(name);
	*path += **path == '/';
	return true;
}

/* Accepts every spelling of a record's path, and refuses the other views. */
MUST_CHECK static int classify(struct subject *subject, const char *path, struct reterr *err)
{
	char first[PATH_MAX];
	struct stat st;

	(void)snprintf(first, sizeof(first), "%s/%.*s", subject->mount.mountpoint,
		       (int)strcspn(path, "/"), path);
	subject->of_records = lstat(first, &st) == 0 && is_view(&st);
	if (subject->of_records) {
		(void)take_component(&path, LAYOUT_DIRECTORY);
		if (!take_component(&path, "atoms") ||
		    (*path && !take_component(&path, "in") && !take_component(&path, "by-name")))
			return reterr_set(
				err, -EINVAL,
				"only files and the records in atoms/by-name have a history: name the original, not its copy in a snapshot. For roots, use `protofs root`");
	}
	(void)snprintf(subject->path, sizeof(subject->path), "%s", path);
	return 0;
}

int subject_open(struct subject *subject, const char *path, struct reterr *err)
{
	char copy[PATH_MAX], resolved[PATH_MAX], below[PATH_MAX];
	struct stat st;

	/* A link in a mount stands for itself. */
	const char *link = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
	(void)snprintf(copy, sizeof(copy), "%s", path);
	int r = lstat(path, &st) == 0 && S_ISLNK(st.st_mode)
			? mount_path_resolve(dirname(copy), resolved, &subject->mount, NULL)
			: -EXDEV;
	if (r < 0) {
		link = "";
		mountinfo_done(&subject->mount);
		r = mount_path_resolve(path, resolved, &subject->mount, err);
	}
	if (r < 0)
		return r;
	if (snprintf(below, sizeof(below), "%s/%s", resolved + strlen(subject->mount.mountpoint),
		     link) >= PATH_MAX ||
	    selection_normalize(below) < 0)
		return reterr_set(err, -ENAMETOOLONG, "%s", strerror(ENAMETOOLONG));
	subject->reads_all = geteuid() == 0 || !subject->mount.allow_other;
	r = classify(subject, below, err);
	if (r == 0 && block_memo_new(&subject->settings->memo) < 0)
		r = reterr_set(err, -ENOMEM, "out of memory");
	return r < 0 ? r : target_mount_open(subject->mount.mountpoint, err, &subject->target);
}

bool subject_records(const struct subject *subject, struct subject *ret)
{
	*ret = *subject;
	ret->of_records = true;
	return !subject->of_records && !*subject->path &&
	       target_snapshot_holds_names(subject->target);
}

void subject_close(struct subject *subject)
{
	block_memo_free(subject->settings->memo);
	subject->settings->memo = NULL;
	target_close(subject->target);
	mountinfo_done(&subject->mount);
}

/* ---- States ---------------------------------------------------------------------------------- */

struct reading {
	const struct subject *subject;
	struct moment *state;
	char path[PATH_MAX]; /* in the mount, of the subject; in the bucket, of the current entry */
	int result;
};

void moment_done(struct moment *state)
{
	inventory_done(&state->files);
	state->depth = MOMENT_UNREAD;
	state->parents = 0;
}

bool moment_is_directory(const struct moment *state)
{
	return state->files.count > 0 && S_ISDIR(state->files.entries[0].mode);
}

MUST_CHECK static int add(const struct reading *reading, struct inventory_entry entry,
			  const char *path)
{
	struct moment *state = reading->state;

	if (reading->subject->of_records) { /* whose other attributes depend on the mount */
		entry.mode &= S_IFMT;
		entry.uid = entry.gid = 0;
	}
	if (state->files.count == 0 || entry.ctime_ns > state->changed_ns)
		state->changed_ns = entry.ctime_ns;
	return inventory_add(&state->files, entry, path);
}

static void note_parent(struct moment *state, uint64_t inode, int64_t ctime_ns)
{
	state->parents += hash64_of(&inode, sizeof(inode));
	if (ctime_ns > state->parents_ns)
		state->parents_ns = ctime_ns;
}

/* ---- Through the mount ----------------------------------------------------------------------- */

int moment_open_start(const struct subject *subject, const struct moment *state)
{
	const int views = target_mount_of(subject->target)->top;
	char path[PATH_MAX];

	if (state->source == MOMENT_PRESENT) {
		const int fd = openat(
			views, subject->of_records ? "atoms/by-name" : subject->mount.mountpoint,
			O_PATH | O_CLOEXEC);
		return fd < 0 ? -errno : fd;
	}
	(void)snprintf(path, sizeof(path), "snap/%s/%s", state->snapshot,
		       subject->of_records ? TREE_RECORDS_PATH : "");
	const int r = mount_path_open(views, path);
	return r == -ENOENT ? -ESTALE : r;
}

static struct inventory_entry entry_of(const struct reading *reading, const struct stat *st)
{
	const struct moment *state = reading->state;
	const uint64_t inode =
		st->st_ino - (state->source == MOMENT_PRESENT
				      ? inode_number_of(node_of_tree(0))
				      : inode_number_in_snapshot(state->snapshot, 0));

	return (struct inventory_entry){.inode = inode < TREE_INODE_MAX ? inode : 0,
					.size = (uint64_t)st->st_size,
					.mtime_ns = moment_ns_of(st->st_mtim),
					.ctime_ns = moment_ns_of(st->st_ctim),
					.mode = st->st_mode,
					.uid = st->st_uid,
					.gid = st->st_gid,
					.opaque = st->st_dev != reading->subject->mount.device};
}

static enum dir_walk_step visit(void *arg, const struct dir_walk_entry *found)
{
	struct reading *reading = arg;
	struct inventory *files = &reading->state->files;
	struct inventory_entry entry = entry_of(reading, &found->st);

	if (found->error == -ENOENT && reading->state->source == MOMENT_PRESENT)
		return DIR_WALK_SKIP; /* deleted meanwhile */
	if (found->error == -EACCES &&
	    files->count > 0) { /* the last entry is the closed directory */
		files->entries[files->count - 1].opaque = true;
		return DIR_WALK_SKIP;
	}
	if (found->error == 0 && found->parent && !entry.opaque &&
	    (is_view(&found->st) || entry.inode == TREE_SPACE || stage_is_name(found->name)))
		return DIR_WALK_SKIP;
	reading->result = found->error < 0
				  ? found->error
				  : add(reading, entry, found->path + strlen(reading->path));
	if (reading->result < 0)
		return DIR_WALK_STOP;
	return entry.opaque || reading->state->depth == MOMENT_SHALLOW ? DIR_WALK_SKIP
								       : DIR_WALK_CONTINUE;
}

/* Notes the directories of the subject's path that come before REST. */
MUST_CHECK static int read_parents(const struct reading *reading, int start, const char *rest)
{
	char path[PATH_MAX];
	struct stat st;

	(void)snprintf(path, sizeof(path), "%.*s%s", (int)(rest - reading->subject->path),
		       reading->subject->path, *rest ? "" : "/");
	for (char *slash; (slash = strrchr(path, '/')) && slash > path;) {
		*slash = '\0';
		if (fstatat(start, path, &st, 0) < 0)
			return -errno;
		note_parent(reading->state, entry_of(reading, &st).inode, moment_ns_of(st.st_ctim));
	}
	return 0;
}

int moment_read(const struct subject *subject, struct moment *state, enum moment_depth depth)
{
	struct reading reading = {.subject = subject, .state = state};
	const char *rest = subject->path;
	struct stat st;

	if (state->depth >= depth)
		return 0;
	moment_done(state);
	CLEANUP(fd_close) int start = moment_open_start(subject, state);
	CLEANUP(fd_close) int directory = start < 0 ? start : mount_path_descend(start, &rest);
	if (directory < 0 || fstat(directory, &st) < 0)
		return directory < 0 ? directory : -errno;
	state->changed_ns = moment_ns_of(st.st_ctim);
	state->depth = *rest ? MOMENT_WHOLE : depth;
	const int r = read_parents(&reading, start, rest);
	if (r < 0 || strchr(rest, '/'))
		return r;
	if (*rest && fstatat(directory, rest, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (*rest)
		return add(&reading, entry_of(&reading, &st), "");
	(void)snprintf(reading.path, sizeof(reading.path), "/proc/self/fd/%d", directory);
	dir_walk(reading.path, visit, &reading);
	inventory_sort(&state->files);
	return reading.result;
}

/* ---- From the bucket ------------------------------------------------------------------------- */

int moment_open_point(const struct subject *subject, int64_t at_ns, struct export_source *source,
		      struct export_node *ret_start, struct reterr *err)
{
	const struct export_origin origin = {
		.kind = EXPORT_BUCKET, .settings = subject->settings, .at_ns = (uint64_t)at_ns};

	*ret_start = subject->of_records ? (struct export_node){EXPORT_NODE_NAMES, TREE_NAMES}
					 : EXPORT_NODE_TOP;
	const int r = export_source_open(&origin, source, err);
	return r == 0 && source->damaged
		       ? reterr_set(
				 err, -EBADMSG,
				 "a recovery point is damaged; `protofs export --at` rescues what it can")
		       : r;
}

MUST_CHECK static int attr_of(struct export_source *source, struct export_node node,
			      struct tree_attr *ret)
{
	return node.kind == EXPORT_NODE_NAMES ? tree_attr(source->tree, node.id, ret)
					      : export_node_attr(source, node, ret);
}

MUST_CHECK static int add_node(struct reading *reading, struct export_source *source,
			       struct export_node node)
{
	CLEANUP(export_listing_done) struct export_listing listing = {0};
	const size_t length = strlen(reading->path), room = sizeof(reading->path) - length;
	struct tree_attr attr;

	int r = attr_of(source, node, &attr);
	if (r < 0)
		return r;
	const struct inventory_entry entry = {.inode = attr.inode,
					      .size = attr.size,
					      .mtime_ns = attr.mtime_ns,
					      .ctime_ns = attr.ctime_ns,
					      .mode = attr.mode,
					      .uid = attr.uid,
					      .gid = attr.gid};
	r = add(reading, entry, reading->path);
	if (r == 0 && S_ISDIR(attr.mode))
		export_node_list(source, node, &listing);
	for (size_t i = 0; r == 0 && i < listing.count; i++) {
		const struct export_child *child = &listing.children[i];
		if ((child->node.kind != EXPORT_NODE_TREE &&
		     child->node.kind != EXPORT_NODE_RECORD) ||
		    stage_is_name(child->name))
			continue;
		r = (size_t)snprintf(reading->path + length, room, "/%s", child->name) < room
			    ? add_node(reading, source, child->node)
			    : -ENAMETOOLONG;
	}
	return r < 0 ? r : listing.error;
}

MUST_CHECK static int fetch_parents(const struct reading *reading, struct tree *tree)
{
	struct tree_attr attr = {.inode = TREE_TOP};
	char path[PATH_MAX];

	memcpy(path, reading->subject->path, sizeof(path));
	for (char *rest = path; !reading->subject->of_records && rest && *rest;) {
		const int r = tree_lookup(tree, attr.inode, strsep(&rest, "/"), &attr);
		if (r < 0 || !S_ISDIR(attr.mode))
			return r == -ENOENT ? 0 : r;
		note_parent(reading->state, attr.inode, attr.ctime_ns);
	}
	return 0;
}

int moment_fetch(const struct subject *subject, int64_t at_ns, struct moment *state,
		 struct reterr *err)
{
	CLEANUP(export_source_close) struct export_source source = {0};
	struct reading reading = {.subject = subject, .state = state};
	struct tree_attr parent = {0};
	struct export_node node;

	int r = moment_open_point(subject, at_ns, &source, &node, err);
	if (r < 0)
		return r;
	*state = (struct moment){
		.source = MOMENT_BUCKET, .time_ns = (int64_t)source.time_ns, .depth = MOMENT_WHOLE};
	r = selection_descend(&source, &node, subject->path);
	if (r == 0) {
		r = add_node(&reading, &source, node);
	} else if (r == -ENOENT || r == -ENOTDIR) {
		r = attr_of(&source, node, &parent);
		state->changed_ns = parent.ctime_ns;
	}
	if (r == 0)
		r = fetch_parents(&reading, source.tree);
	inventory_sort(&state->files);
	return r < 0 ? reterr_set(err, r, "cannot read a recovery point: %s", strerror(-r)) : 0;
}
