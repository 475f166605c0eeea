/*
 * Knows the files that common programs keep for themselves. An automatic state is often saved in the
 * middle of their work, since they replace files all the time. Such a state is no earlier version if
 * only those files differ. Nor do they return: with its lock file back, git would refuse to run.
 */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/history/revert_internal.h"

#include "base/clock.h"

constexpr int64_t TEMPORARY_AGE_MAX_NS = SECOND_NS;

enum kind {
	KIND_ORDINARY,
	KIND_CACHE,     /* holds no work of the user, but belongs to its state */
	KIND_SESSION,   /* exists while a program runs */
	KIND_TEMPORARY, /* exists for the instant of a save */
	KIND_DRAFT,     /* may be such a file, if it has been renamed */
};

struct pattern {
	const char *text;
	enum kind kind;
};

/* For a path within a git directory. A bare one may also contain work trees. */
static const struct pattern git_patterns[] = {
	{"refs/*.lock", KIND_SESSION},    {"reftable/*.lock", KIND_SESSION},
	{"objects/*.lock", KIND_SESSION}, {"info/*.lock", KIND_SESSION},
	{"logs/*.lock", KIND_SESSION},    {"logs/*", KIND_CACHE},
	{"*.lock", KIND_SESSION},         {"index", KIND_CACHE},
	{"*_HEAD", KIND_CACHE},
};

static const struct pattern name_patterns[] = {
	/* vim, Emacs and LibreOffice */
	{".*.sw[p-x]", KIND_SESSION},
	{".*.swpx", KIND_SESSION},
	{".#*", KIND_SESSION},
	{".~lock.*#", KIND_SESSION},
	{"4913", KIND_TEMPORARY},
	{"*~", KIND_TEMPORARY},
	/* sed, Perl, rsync, GLib and many others */
	{"sed[!.][!.][!.][!.][!.][!.]", KIND_TEMPORARY},
	{"XX??????", KIND_DRAFT},
	{".*[.-]??????", KIND_DRAFT},
	{"tmp*", KIND_DRAFT},
	{"*.tmp*", KIND_DRAFT},
	{"*_tmp_*", KIND_DRAFT},
};

/* The first LENGTH bytes of PATH are a directory with its slash, or nothing for the top. */
static bool has_entry(const struct revert *revert, const char *path, int length, const char *name)
{
	char entry[PATH_MAX], whole[PATH_MAX];

	return snprintf(entry, sizeof(entry), "%.*s%s", length, path, name) < PATH_MAX &&
	       access(moment_path(revert->subject, &revert->present, entry, whole), F_OK) == 0;
}

/* See gitrepository-layout(5). That of a linked work tree shares the objects and refs of another. */
static bool is_git_directory(const struct revert *revert, const char *path, int length)
{
	return has_entry(revert, path, length, "HEAD") &&
	       ((has_entry(revert, path, length, "objects") &&
		 has_entry(revert, path, length, "refs")) ||
		has_entry(revert, path, length, "commondir"));
}

static enum kind kind_in_git(const struct revert *revert, const char *path)
{
	for (const char *rest = path;; rest++) {
		for (size_t i = 0; i < ARRAY_SIZE(git_patterns); i++) {
			const char *text = git_patterns[i].text;
			if (fnmatch(text, rest, strchr(text, '/') ? 0 : FNM_PATHNAME) == 0 &&
			    is_git_directory(revert, path, (int)(rest - path)))
				return git_patterns[i].kind;
		}
		rest = strchr(rest, '/');
		if (!rest)
			return KIND_ORDINARY;
	}
}

static enum kind kind_of(const struct revert *revert, const char *path)
{
	const size_t parent = inventory_parent_length(path);
	const char *name = path + parent + (parent > 0);

	/* What the user has named is wanted. */
	if (inventory_is_record(path) ||
	    strcmp(subject_find(revert->subject, path)->path, path) == 0)
		return KIND_ORDINARY;
	const enum kind in_git = kind_in_git(revert, path);
	for (size_t i = 0; in_git == KIND_ORDINARY && i < ARRAY_SIZE(name_patterns); i++)
		if (fnmatch(name_patterns[i].text, name, 0) == 0)
			return name_patterns[i].kind;
	return in_git;
}

bool revert_was_renamed(const struct revert *revert, const struct inventory_entry *then)
{
	const struct inventory *now = &revert->present.files;

	for (size_t i = 0; i < now->count; i++)
		if (now->entries[i].attr.inode == then->attr.inode)
			return !inventory_find(now, then->path);
	return false;
}

bool revert_may_be_transient(const struct revert *revert, const char *path)
{
	const enum kind kind = kind_of(revert, path);

	return kind == KIND_SESSION || kind == KIND_TEMPORARY;
}

/* If its directory is gone too, it was not its program that has removed it. */
static bool has_its_directory(const struct revert *revert, const char *path)
{
	char parent[PATH_MAX];

	(void)snprintf(parent, sizeof(parent), "%.*s", (int)inventory_parent_length(path), path);
	return inventory_find(&revert->present.files, parent);
}

bool revert_is_transient(const struct revert *revert, const struct moment *past,
			 const struct inventory_entry *then)
{
	if (!moment_is_automatic(past) || S_ISDIR(then->attr.mode))
		return false;
	const enum kind kind = kind_of(revert, then->path);
	const bool is_fresh = past->time_ns - then->attr.ctime_ns < TEMPORARY_AGE_MAX_NS;
	return (kind == KIND_SESSION || (kind == KIND_TEMPORARY && is_fresh) ||
		(kind == KIND_DRAFT && is_fresh && revert_was_renamed(revert, then))) &&
	       has_its_directory(revert, then->path);
}

bool revert_is_only_bookkeeping(struct revert *revert, struct moment *past,
				const struct revert_changes *changes)
{
	for (size_t i = 0; i < changes->count; i++) {
		const struct revert_change *change = &changes->items[i];
		const enum kind kind = kind_of(revert, change->path);
		if (!revert_holds_no_rows(revert, past, change) &&
		    !(moment_is_automatic(past) &&
		      (kind == KIND_SESSION || (kind == KIND_CACHE && change->change != '+'))))
			return false;
	}
	return true;
}
