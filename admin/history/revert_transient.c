/*
 * Knows the files that common programs keep for themselves. An automatic state is often saved in the
 * middle of their work, since they replace files all the time. Such a state is no earlier version if
 * only those files differ. Nor do they return: with its lock file back, git would refuse to run.
 */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "admin/history/revert_internal.h"

#define TEMPORARY_AGE_MAX_NS INT64_C(1000000000)

enum kind {
	KIND_ORDINARY,
	KIND_CACHE,     /* holds no work of the user, but belongs to its state */
	KIND_SESSION,   /* exists while a program runs */
	KIND_TEMPORARY, /* exists for the instant of a save */
	KIND_DRAFT,     /* may be such a file, if it has been renamed */
};

static const struct {
	const char *pattern; /* for the whole path if it has a slash, and else for the name */
	enum kind kind;
} patterns[] = {
	/* git */
	{"*.git/*.lock", KIND_SESSION},
	{"*.git/index", KIND_CACHE},
	{"*.git/*_HEAD", KIND_CACHE},
	{"*.git/logs/*", KIND_CACHE},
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

static enum kind kind_of(const struct revert *revert, const char *path)
{
	const size_t parent = inventory_parent_length(path);
	const char *name = path + parent + (parent > 0);

	/* What the user has named is wanted. */
	if (inventory_is_record(path) ||
	    strcmp(subject_find(revert->subject, path)->path, path) == 0)
		return KIND_ORDINARY;
	for (size_t i = 0; i < ARRAY_SIZE(patterns); i++)
		if (fnmatch(patterns[i].pattern, strchr(patterns[i].pattern, '/') ? path : name,
			    0) == 0)
			return patterns[i].kind;
	return KIND_ORDINARY;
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

bool revert_is_only_bookkeeping(const struct revert *revert, const struct moment *past,
				const struct revert_changes *changes)
{
	for (size_t i = 0; i < changes->count; i++) {
		const struct revert_change *change = &changes->items[i];
		const enum kind kind = kind_of(revert, change->path);
		if (!revert_holds_no_rows(revert, change) &&
		    !(moment_is_automatic(past) &&
		      (kind == KIND_SESSION || (kind == KIND_CACHE && change->change != '+'))))
			return false;
	}
	return true;
}
