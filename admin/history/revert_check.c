/* Finds what would stop a revert half-way, or make it useless. */
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/history/revert_internal.h"
#include "admin/history/room.h"
#include "admin/history/use.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/fd.h"
#include "fs/core/files/xattr.h"
#include "process/log.h"
#include "process/views.h"

constexpr int LISTED_MAX = 20;

/* A kind of warning, which is logged once for all of its files. */
struct remark {
	size_t count;
	const char *first;
};

struct check {
	struct revert *revert;
	size_t obstacles;
	struct reterr first;
	char refused[PATH_MAX]; /* the last directory that has been named as an obstacle */
	struct remark unknown_users, other_members, forced, split, shared, other_owner;
};

static void remark(struct remark *remark, const char *path)
{
	if (remark->count++ == 0)
		remark->first = path;
}

static void warn(const struct check *check, const struct remark *remark, const char *text)
{
	char shown[SUBJECT_SHOWN_SIZE], more[64] = "";

	if (remark->count > 1)
		(void)snprintf(more, sizeof(more), " and %zu more", remark->count - 1);
	if (remark->count > 0)
		log_warning("'%s'%s: %s", revert_show(check->revert, remark->first, shown), more,
			    text);
}

/* The first obstacle becomes the error, unless there are more. */
static void obstruct(struct check *check, int code, const char *path, const char *why)
{
	char shown[SUBJECT_SHOWN_SIZE];

	(void)revert_show(check->revert, path, shown);
	if (check->obstacles++ == 0) {
		(void)reterr_set(&check->first, code, "'%.200s' %s", shown, why);
		return;
	}
	if (check->obstacles == 2)
		log_error("%s", check->first.text);
	if (check->obstacles <= LISTED_MAX)
		log_error("'%s' %s", shown, why);
}

[[nodiscard]] static int conclude(const struct check *check)
{
	if (check->obstacles <= 1)
		return check->obstacles
			       ? reterr_set(check->revert->err, check->first.code,
					    "nothing was changed, because %s", check->first.text)
			       : 0;
	return reterr_set(check->revert->err, check->first.code,
			  "nothing was changed, because of %zu obstacles%s", check->obstacles,
			  check->obstacles > LISTED_MAX ? ", of which the first are listed" : "");
}

static const char *present_path(const struct revert *revert, const char *path,
				char ret[static PATH_MAX])
{
	return moment_path(revert->subject, &revert->present, path, ret);
}

/* ---- Files in use ---------------------------------------------------------------------------- */

static enum use use_of(struct check *check, const char *path)
{
	char whole[PATH_MAX];
	bool is_shared = false;

	(void)present_path(check->revert, path, whole);
	const enum use use = inventory_is_record(path) ? use_of_record(whole)
						       : use_of_file(whole, &is_shared);
	if (is_shared)
		remark(&check->other_members, path);
	return use;
}

static void check_use(struct check *check, const struct inventory_entry *file, bool rewrites)
{
	static const char *const reasons[] = {
		[USE_READ] =
			"has other links, so it must be rewritten in place, but it is open: stop its program, or use --exclude or --force",
		[USE_WRITE] = "is open for writing: stop its program, or use --exclude or --force",
		[USE_ELSEWHERE] =
			"is in use on another member, which `protofs status` names: stop its program, or use --exclude or --force",
	};
	struct revert *revert = check->revert;

	if (!S_ISREG(file->attr.mode))
		return;
	const enum use use = use_of(check, file->path);
	if (use == USE_UNKNOWN)
		remark(&check->unknown_users, file->path);
	if (use == USE_NONE || use == USE_UNKNOWN || (use == USE_READ && !rewrites)) {
		if (use == USE_UNKNOWN && rewrites)
			revert_split_links(&revert->changes, file);
		return;
	}
	if (!revert->options.force) {
		obstruct(check, -ETXTBSY, file->path, reasons[use]);
		return;
	}
	remark(&check->forced, file->path);
	if (rewrites)
		revert_split_links(&revert->changes, file);
}

static void check_users(struct check *check)
{
	const struct revert_changes *changes = &check->revert->changes;

	for (size_t i = 0; i < changes->count; i++) {
		const struct revert_change *change = &changes->items[i];
		if (change->rewrites)
			check_use(check, change->kept, true);
		if (change->now && !revert_keeps_file(change))
			check_use(check, change->now, false);
	}
}

int revert_check_users(struct revert *revert)
{
	struct check check = {.revert = revert};

	check_users(&check);
	return conclude(&check);
}

/* ---- Permissions ----------------------------------------------------------------------------- */

static bool is_mine(uint32_t uid)
{
	return geteuid() == 0 || uid == geteuid();
}

bool revert_may_change(const struct revert *revert, const char *directory)
{
	char path[PATH_MAX];
	struct stat st;

	return eaccess(present_path(revert, directory, path), W_OK | X_OK) == 0 ||
	       errno != EACCES || (stat(path, &st) == 0 && is_mine(st.st_uid));
}

/* The change adds or removes the first LENGTH bytes of its path. */
static void check_name(struct check *check, const struct revert_change *change, size_t length)
{
	char directory[PATH_MAX], path[PATH_MAX];
	struct stat st;

	(void)snprintf(directory, sizeof(directory), "%.*s", (int)length, change->path);
	directory[inventory_parent_length(directory)] = '\0';
	if (!revert_may_change(check->revert, directory)) {
		if (check->obstacles == 0 || strcmp(check->refused, directory) != 0)
			obstruct(
				check, -EACCES, directory,
				"is a directory that this user may not change: use --exclude or --to, or revert as root");
		memcpy(check->refused, directory, sizeof(directory));
	} else if (change->now && !is_mine(change->now->attr.uid) &&
		   stat(present_path(check->revert, directory, path), &st) == 0 &&
		   st.st_mode & S_ISVTX && !is_mine(st.st_uid)) {
		obstruct(
			check, -EPERM, change->path,
			"belongs to another user, in a sticky directory: use --exclude, or revert as root");
	}
}

static void check_permissions(struct check *check, const struct revert_change *change)
{
	const struct revert *revert = check->revert;
	const bool sets_aside = !revert->options.discard && !revert_may_snapshot(revert);

	if (change->change == 'M' && revert_is_of_directory(change)) {
		if (!is_mine(change->now->attr.uid))
			obstruct(
				check, -EPERM, change->path,
				"belongs to another user, so its attributes cannot return: use --missing, or revert as root");
	} else if (change->change == '+') {
		if (!change->in_parent)
			check_name(check, change, change->missing_length);
	} else if (!change->in_parent || !sets_aside) {
		check_name(check, change, strlen(change->path));
	}
}

int revert_check_writable(const struct revert *revert)
{
	return revert->options.to || revert->changes.count == 0
		       ? 0
		       : room_check_writable(revert->subject, revert->err);
}

/* ---- The files that return ------------------------------------------------------------------- */

static bool is_in_group(uint32_t gid)
{
	return geteuid() == 0 || gid == getegid() || group_member(gid);
}

static void check_source(struct check *check, const struct revert_change *change)
{
	const struct revert *revert = check->revert;
	const struct version_attr *attr = &change->then->attr;
	const bool is_record = inventory_is_record(change->path);
	const uint32_t uid = is_record ? change->then->record.uid : attr->uid;
	const uint32_t gid = is_record ? change->then->record.gid : attr->gid;
	char path[PATH_MAX];

	if (!is_mine(uid) || !is_in_group(gid))
		remark(&check->other_owner, change->path);
	if (geteuid() != 0 && (S_ISCHR(attr->mode) || S_ISBLK(attr->mode)))
		obstruct(check, -EPERM, change->path,
			 "is a device, which only root can create: use --exclude");
	if (revert->past.source != MOMENT_SNAPSHOT || !S_ISREG(attr->mode) ||
	    (!is_record && (geteuid() == 0 || attr->size == 0)) ||
	    (change->then->record.has_atom && is_mine(uid) && attr->mode & S_IRUSR))
		return;
	CLEANUP(fd_close)
	int fd = open(moment_path(revert->subject, &revert->past, change->path, path),
		      O_RDONLY | O_CLOEXEC);
	if (fd < 0 && errno == EACCES)
		obstruct(
			check, -EACCES, change->path,
			"could not be read by this user in that state: use --exclude, or revert as root");
	else if (fd < 0 && errno == EIO)
		obstruct(check, -EIO, change->path,
			 "has lost its atom in that state: use --exclude, or choose another state");
}

/* A parent outside the subject is not replaced. */
static void check_way(struct check *check, const struct revert_change *change)
{
	char parent[PATH_MAX], path[PATH_MAX];
	struct stat st;

	(void)snprintf(parent, sizeof(parent), "%.*s", (int)change->missing_length, change->path);
	if (change->path[change->missing_length] &&
	    lstat(present_path(check->revert, parent, path), &st) == 0)
		obstruct(check, -ENOTDIR, parent,
			 "is no longer a directory: revert that, or use --to");
}

static void check_destination(struct check *check, const struct revert_change *change)
{
	const struct revert_changes *changes = &check->revert->changes;
	char dest[SUBJECT_SHOWN_SIZE], other[SUBJECT_SHOWN_SIZE];
	struct stat st;

	if (lstat(revert_show(check->revert, change->path, dest), &st) == 0)
		obstruct(check, -EEXIST, change->path, "exists: give --to a new name");
	for (const struct revert_change *before = changes->items; before < change; before++)
		if (!before->in_parent &&
		    strcmp(revert_show(check->revert, before->path, other), dest) == 0)
			obstruct(check, -EEXIST, change->path,
				 "would be the copy of two paths: copy them one by one");
}

/* ---- What belongs together ------------------------------------------------------------------- */

[[nodiscard]] static int check_excluded_sides(struct check *check, const struct moment *state)
{
	struct revert *revert = check->revert;
	CLEANUP(comparison_done)
	struct comparison comparison = {.subject = revert->subject,
					.from = &revert->present,
					.to = &revert->past,
					.download_err = revert->err};
	char database[PATH_MAX];

	for (size_t i = 0; i < state->files.count; i++) {
		const struct inventory_entry *entry = &state->files.entries[i];
		if (entry->cover != COVER_EXCLUDED ||
		    (state == &revert->past && inventory_find(&revert->present.files, entry->path)))
			continue;
		const int r = revert_database_of(&comparison, entry->path, database);
		if (r < 0)
			return r;
		if (r > 0 && revert_changes_find(&revert->changes, database))
			obstruct(
				check, -EINVAL, entry->path,
				"is part of a database that would be reverted without it: exclude both, or neither");
	}
	return 0;
}

static void check_strays(struct check *check)
{
	const struct revert *revert = check->revert;
	char shown[SUBJECT_SHOWN_SIZE], why[RETERR_TEXT_SIZE];

	for (size_t i = 0; i < revert->strays.count; i++) {
		const struct revert_stray *stray = &revert->strays.items[i];
		(void)snprintf(
			why, sizeof(why),
			"has changed too, and may belong to '%.100s' like a journal to its database: %s, or --exclude it",
			revert_show(revert, stray->changed, shown),
			revert->options.missing ? "revert both without --missing" : "name it too");
		obstruct(check, -EINVAL, stray->path, why);
	}
}

/* A directory cannot be removed while a branch or revert works in it. */
static void check_stages(struct check *check)
{
	const struct revert *revert = check->revert;
	char path[PATH_MAX];

	for (size_t i = 0; i < revert->present.stages.count; i++) {
		const char *stage = revert->present.stages.entries[i].path;
		(void)snprintf(path, sizeof(path), "%.*s", (int)inventory_parent_length(stage),
			       stage);
		const struct revert_change *change = revert_changes_find(&revert->changes, path);
		if (change && change->change != 'M' &&
		    !stage_is_abandoned(AT_FDCWD, present_path(revert, stage, path)))
			obstruct(
				check, -EBUSY, stage,
				"belongs to another branch or revert: wait for that, or remove it");
	}
}

[[nodiscard]] static int check_in_place(struct check *check)
{
	const struct revert *revert = check->revert;

	check_users(check);
	check_stages(check);
	check_strays(check);
	for (size_t i = 0; i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (change->splits_links)
			remark(&check->split, change->path);
		if (change->rewrites)
			remark(&check->shared, change->path);
		if (change->change == '+' && !change->in_parent)
			check_way(check, change);
		if (geteuid() != 0 && !inventory_is_record(change->path))
			check_permissions(check, change);
	}
	const int r = check_excluded_sides(check, &revert->present);
	return r < 0 ? r : check_excluded_sides(check, &revert->past);
}

int revert_check(struct revert *revert)
{
	struct check check = {.revert = revert};

	for (size_t i = 0; i < revert->changes.count; i++) {
		const struct revert_change *change = &revert->changes.items[i];
		if (change->then)
			check_source(&check, change);
		if (revert->options.to && !change->in_parent)
			check_destination(&check, change);
	}
	const int r = revert->options.to ? 0 : check_in_place(&check);
	if (r < 0 || check.obstacles > 0)
		return r < 0 ? r : conclude(&check);
	warn(&check, &check.forced,
	     "in use; a program that has it open keeps the replaced file, so restart that");
	warn(&check, &check.unknown_users,
	     "this user cannot tell whether a program is writing to it; restart any such program");
	warn(&check, &check.other_members,
	     "if a program on another member is writing to it, restart that program");
	warn(&check, &check.shared, "its other hard links change too");
	warn(&check, &check.split,
	     "returns as a separate file, and no longer shares its other hard links");
	warn(&check, &check.other_owner,
	     "only root can keep all owners and groups, so it gets this user's");
	return 0;
}
