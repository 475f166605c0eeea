/* Resolves the user's paths and patterns in a mount. */
#include "admin/history/subject.h"

#include <errno.h>
#include <fnmatch.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/export/selection.h"
#include "admin/target/mount.h"
#include "admin/target/snapshots.h"
#include "base/array.h"
#include "base/compare.h"
#include "cloud/backend/memo.h"
#include "store/config/settings.h"
#include "tree/snapshot/snapshot_atoms.h"

/* ---- Resolving ------------------------------------------------------------------------------- */

struct resolved {
	char path[PATH_MAX];
	const char *unsaid; /* what the user's spelling lacks at its end */
};

static bool take_component(const char **path, const char *name)
{
	if (!selection_is_below(*path, name))
		return false;
	*path += strlen(name);
	*path += **path == '/';
	return true;
}

/* Accepts every spelling of a record's path, and refuses the other views. */
[[nodiscard]] static int classify(const struct mountinfo *mount, const char *path,
				  struct resolved *ret, struct reterr *err)
{
	ret->unsaid = "";
	if (!mount_path_is_in_view(mount, path)) {
		(void)snprintf(ret->path, sizeof(ret->path), "%s", path);
		return 0;
	}
	(void)take_component(&path, LAYOUT_DIRECTORY);
	const bool in_atoms = take_component(&path, "atoms");
	if (in_atoms && !*path)
		ret->unsaid = "/by-name";
	else if (!in_atoms || (!take_component(&path, "in") && !take_component(&path, "by-name")))
		return reterr_set(
			err, -EINVAL,
			"only files and the records in .protofs/atoms/by-name have a history: name the original, not its copy in a snapshot. For roots, use `protofs root`");
	return snprintf(ret->path, sizeof(ret->path), TREE_RECORDS_PATH "%s%s", *path ? "/" : "",
			path) < PATH_MAX
		       ? 0
		       : reterr_set(err, -ENAMETOOLONG, "%s", strerror(ENAMETOOLONG));
}

/* Returns PATH or, if it starts at a working directory that has been deleted, the shell's name for it in RET. */
static const char *from_deleted_directory(const char *path, char ret[static PATH_MAX])
{
	const char *shells = getenv("PWD");

	if (*path == '/' || !shells || *shells != '/' || getcwd(ret, PATH_MAX) || errno != ENOENT)
		return path;
	(void)snprintf(ret, PATH_MAX, "%s", shells);
	while (take_component(&path, ".."))
		ret[inventory_parent_length(ret)] = '\0';
	const size_t length = strlen(ret);
	(void)snprintf(ret + length, PATH_MAX - length, "/%s", path);
	return ret;
}

/* MOUNT is as for mount_path_resolve(). A link in a mount stands for itself. */
[[nodiscard]] static int resolve(const char *given, struct mountinfo *mount, struct resolved *ret,
				 struct reterr *err)
{
	char copy[PATH_MAX], resolved[PATH_MAX], below[PATH_MAX], absolute[PATH_MAX];
	const char *path = from_deleted_directory(given, absolute);
	const char *link = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
	struct stat st;

	(void)snprintf(copy, sizeof(copy), "%s", path);
	int r = lstat(path, &st) == 0 && S_ISLNK(st.st_mode)
			? mount_path_resolve(dirname(copy), resolved, mount, nullptr)
			: -EXDEV;
	if (r < 0) {
		link = "";
		mountinfo_done(mount);
		r = mount_path_resolve(path, resolved, mount, err);
	}
	if (r < 0)
		return r;
	if (snprintf(below, sizeof(below), "%s/%s", resolved + strlen(mount->mountpoint), link) >=
		    PATH_MAX ||
	    selection_normalize(below) < 0)
		return reterr_set(err, -ENAMETOOLONG, "%s", strerror(ENAMETOOLONG));
	return classify(mount, below, ret, err);
}

/* ---- The paths ------------------------------------------------------------------------------- */

static int compare_to_path(const void *item, const void *path)
{
	return selection_order(((const struct subject_path *)item)->path, path);
}

static size_t position_of(const struct subject *subject, const char *path)
{
	return array_lower_bound(subject->paths, subject->count, sizeof(*subject->paths), path,
				 compare_to_path);
}

const struct subject_path *subject_find(const struct subject *subject, const char *path)
{
	const size_t at = position_of(subject, path);

	if (at < subject->count && strcmp(subject->paths[at].path, path) == 0)
		return &subject->paths[at];
	if (at > 0 && inventory_is_within(path, subject->paths[at - 1].path))
		return &subject->paths[at - 1];
	/* Records can lie between the top and its files. */
	return at > 0 && inventory_is_within(path, subject->paths[0].path) ? subject->paths
									   : nullptr;
}

static void path_done(struct subject_path *path)
{
	free(path->path);
	free(path->shown);
}

static void drop_paths_within(struct subject *subject, const char *directory)
{
	size_t kept = 0;

	for (size_t i = 0; i < subject->count; i++) {
		if (inventory_is_within(subject->paths[i].path, directory))
			path_done(&subject->paths[i]);
		else
			subject->paths[kept++] = subject->paths[i];
	}
	subject->count = kept;
}

void subject_drop_files(struct subject *subject)
{
	drop_paths_within(subject, "");
}

/* Returns 1 if the subject has grown. */
[[nodiscard]] static int insert(struct subject *subject, const char *path, const char *given,
				const char *unsaid, bool implied)
{
	struct subject_path added = {.implied = implied};
	int length = (int)strlen(given);

	if (subject_find(subject, path))
		return 0;
	while (length > 1 && given[length - 1] == '/')
		length--;
	if (asprintf(&added.shown, "%.*s%s", length, given, unsaid) < 0)
		return -ENOMEM;
	added.path = strdup(path);
	if (!added.path || array_reserve(&subject->paths, &subject->capacity, subject->count + 1,
					 sizeof(added)) < 0) {
		path_done(&added);
		return -ENOMEM;
	}
	drop_paths_within(subject, path);
	const size_t at = position_of(subject, path);
	memmove(&subject->paths[at + 1], &subject->paths[at],
		(subject->count++ - at) * sizeof(added));
	subject->paths[at] = added;
	return 1;
}

[[nodiscard]] static int insert_named(struct subject *subject, const struct resolved *resolved,
				      const char *given, struct reterr *err)
{
	return insert(subject, resolved->path, given, resolved->unsaid, false) < 0
		       ? reterr_set(err, -ENOMEM, "out of memory")
		       : 0;
}

int subject_open(struct subject *subject, const char *path, struct reterr *err)
{
	struct resolved resolved = {.unsaid = ""};

	int r = resolve(path, &subject->mount, &resolved, err);
	if (r == 0)
		r = insert_named(subject, &resolved, path, err);
	if (r < 0)
		return r;
	subject->reads_all = geteuid() == 0 || !subject->mount.allow_other;
	if (block_memo_new(&subject->settings->memo) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	return target_mount_open(subject->mount.mountpoint, TARGET_READ, err, &subject->target);
}

int subject_add(struct subject *subject, const char *path, struct reterr *err)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	struct resolved resolved = {.unsaid = ""};

	const int r = resolve(path, &mount, &resolved, err);
	if (r < 0)
		return r;
	if (mount.device != subject->mount.device)
		return reterr_set(
			err, -EXDEV,
			"it lies in another filesystem than '%.200s': revert each by itself",
			subject->paths[0].shown);
	return insert_named(subject, &resolved, path, err);
}

int subject_imply(struct subject *subject, const char *path, const char *shown)
{
	return insert(subject, path, shown, "", true);
}

int subject_imply_records(struct subject *subject)
{
	const struct subject_path *top = subject->paths;

	if (*top->path || !target_snapshot_holds_names(subject->target))
		return 0;
	return insert(subject, TREE_RECORDS_PATH, top->shown, "/" TREE_RECORDS_PATH, true);
}

void subject_close(struct subject *subject)
{
	for (size_t i = 0; i < subject->count; i++)
		path_done(&subject->paths[i]);
	free(subject->paths);
	for (size_t i = 0; i < subject->exclusions.count; i++) {
		free(subject->exclusions.items[i].pattern);
		free(subject->exclusions.items[i].resolved);
	}
	free(subject->exclusions.items);
	block_memo_free(subject->settings->memo);
	subject->settings->memo = nullptr;
	target_close(subject->target);
	mountinfo_done(&subject->mount);
}

/* ---- Exclusions ------------------------------------------------------------------------------ */

int subject_exclude(struct subject *subject, const char *pattern)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	struct resolved resolved;

	if (ARRAY_APPEND(&subject->exclusions, items,
			 (struct subject_exclusion){.given = pattern}) < 0)
		return -ENOMEM;
	struct subject_exclusion *added = &subject->exclusions.items[subject->exclusions.count - 1];
	added->pattern = strdup(pattern);
	if (!added->pattern)
		return -ENOMEM;
	for (size_t end = strlen(pattern); end > 1 && pattern[end - 1] == '/'; end--)
		added->pattern[end - 1] = '\0';
	if (resolve(added->pattern, &mount, &resolved, &(struct reterr){}) < 0 ||
	    mount.device != subject->mount.device)
		return 0;
	added->resolved = strdup(resolved.path);
	return added->resolved ? 0 : -ENOMEM;
}

/* A name such as "[id]" also stands for itself. */
static bool fits(const char *pattern, const char *path)
{
	return strcmp(pattern, path) == 0 || fnmatch(pattern, path, FNM_PATHNAME) == 0;
}

static const char *rest_of(const struct subject_path *of, const char *path)
{
	path += strlen(of->path);
	return path + (*path == '/');
}

bool subject_matches(const struct subject *subject, const struct subject_exclusion *exclusion,
		     const char *path)
{
	const char *pattern = exclusion->pattern;

	if (exclusion->resolved && fits(exclusion->resolved, path))
		return true;
	if (!strchr(pattern, '/')) {
		const size_t parent = inventory_parent_length(path);
		return *path && fits(pattern, path + parent + (parent > 0));
	}
	if (!text_skip(&pattern, "./"))
		(void)text_skip(&pattern, "/");
	const struct subject_path *of = subject_find(subject, path);
	return of && fits(pattern, rest_of(of, path));
}

bool subject_excludes(const struct subject *subject, const char *path)
{
	for (size_t i = 0; i < subject->exclusions.count; i++)
		if (subject_matches(subject, &subject->exclusions.items[i], path))
			return true;
	return false;
}

bool subject_covers(const struct subject *subject, const char *path)
{
	const struct subject_path *of = subject_find(subject, path);
	char prefix[PATH_MAX];

	if (!of || subject->exclusions.count == 0)
		return of;
	(void)snprintf(prefix, sizeof(prefix), "%s", path);
	for (; *prefix && strlen(prefix) >= strlen(of->path);
	     prefix[inventory_parent_length(prefix)] = '\0')
		if (subject_excludes(subject, prefix))
			return false;
	return true;
}

/* ---- Output ---------------------------------------------------------------------------------- */

const char *subject_show_at(const struct subject_path *of, const char *path, const char *place,
			    char ret[static SUBJECT_SHOWN_SIZE])
{
	const char *rest = rest_of(of, path);
	const bool needs_slash = *rest && place[strlen(place) - 1] != '/';

	(void)snprintf(ret, SUBJECT_SHOWN_SIZE, "%s%s%s", place, needs_slash ? "/" : "", rest);
	return ret;
}

/* Spells PATH from the directory that it shares with OF. nullptr if the user's spelling of OF lacks that. */
static const char *show_near(const struct subject_path *of, const char *path,
			     char ret[static SUBJECT_SHOWN_SIZE])
{
	char above[PATH_MAX], shown[PATH_MAX];

	(void)snprintf(above, sizeof(above), "%s", of->path);
	(void)snprintf(shown, sizeof(shown), "%s", of->shown);
	while (*above && !inventory_is_within(path, above)) {
		const size_t length = inventory_parent_length(above);
		for (size_t end = strlen(shown); end > 0 && shown[end - 1] == '/'; end--)
			shown[end - 1] = '\0';
		char *slash = strrchr(shown, '/'), *name = slash ? slash + 1 : shown;
		if (strcmp(name, above + length + (length > 0)) != 0)
			return nullptr;
		*name = above[length] = '\0';
	}
	const struct subject_path common = {.path = above};
	if (*shown)
		return subject_show_at(&common, path, shown, ret);
	const char *rest = rest_of(&common, path);
	(void)snprintf(ret, SUBJECT_SHOWN_SIZE, "%s", *rest ? rest : ".");
	return ret;
}

const char *subject_show(const struct subject *subject, const char *path,
			 char ret[static SUBJECT_SHOWN_SIZE])
{
	const struct subject_path *of = subject_find(subject, path);

	if (of)
		return subject_show_at(of, path, of->shown, ret);
	for (size_t i = 0; i < subject->count; i++)
		if (show_near(&subject->paths[i], path, ret))
			return ret;
	return subject_show_at(&(struct subject_path){.path = (char[]){""}}, path,
			       subject->mount.mountpoint, ret);
}
