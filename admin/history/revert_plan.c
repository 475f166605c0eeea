/* Lists what a revert changes, and tells the user what it leaves alone. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/branch/mount_path.h"
#include "admin/export/selection.h"
#include "admin/history/revert_internal.h"
#include "admin/target/mount.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "base/text/utc.h"
#include "process/log.h"

/* ---- Lists of changes ------------------------------------------------------------------------ */

void revert_changes_done(struct revert_changes *changes)
{
	free(changes->items);
	*changes = (struct revert_changes){};
}

static int compare_to_path(const void *change, const void *path)
{
	return selection_order(((const struct revert_change *)change)->path, path);
}

static int compare_changes(const void *a, const void *b)
{
	const struct revert_change *left = a, *right = b;
	const int order = compare_to_path(left, right->path);

	return order ? order : (left->change != '-') - (right->change != '-');
}

/* Also removes the changes whose kind has been set to 0. */
void revert_changes_sort(struct revert_changes *changes)
{
	size_t kept = 0;

	for (size_t i = 0; i < changes->count; i++)
		if (changes->items[i].change)
			changes->items[kept++] = changes->items[i];
	changes->count = kept;
	SORT(changes->items, changes->count, compare_changes);
}

static size_t position_of(const struct revert_changes *changes, const char *path)
{
	return array_lower_bound(changes->items, changes->count, sizeof(*changes->items), path,
				 compare_to_path);
}

struct revert_change *revert_changes_find(const struct revert_changes *changes, const char *path)
{
	struct revert_change *found = nullptr;

	for (size_t i = position_of(changes, path);
	     i < changes->count && strcmp(changes->items[i].path, path) == 0; i++)
		found = &changes->items[i];
	return found;
}

/* ---- What stays ------------------------------------------------------------------------------ */

/* PATH stays as it is. So it cannot become a file of another type either, with what lies below that. */
static void keep_path(struct revert_changes *changes, const char *path)
{
	for (size_t i = position_of(changes, path);
	     i < changes->count && selection_is_below(changes->items[i].path, path); i++)
		if (changes->items[i].change == '+' || strcmp(changes->items[i].path, path) == 0)
			changes->items[i].change = 0;
}

/* The same for a present file, whose directories must stay too. */
static void keep_with_parents(struct revert_changes *changes, const char *path)
{
	char prefix[PATH_MAX];

	(void)snprintf(prefix, sizeof(prefix), "%s", path);
	for (; *prefix; prefix[inventory_parent_length(prefix)] = '\0') {
		const size_t at = position_of(changes, prefix);
		if (at == changes->count || changes->items[at].change != '-' ||
		    strcmp(changes->items[at].path, prefix) != 0)
			return;
		keep_path(changes, prefix);
	}
}

bool revert_is_set_aside(const char *path)
{
	return strstr(path, "." REVERT_SAVED_PREFIX);
}

static void keep_covered(const struct revert *revert, struct revert_changes *changes)
{
	const bool sets_aside = !revert_may_snapshot(revert) && !revert->options.discard;

	for (size_t i = 0; i < changes->count; i++) {
		struct revert_change *change = &changes->items[i];
		if (change->change == '+' && change->then->cover)
			change->change = 0;
		else if (change->change == '-' && change->now->cover)
			keep_with_parents(changes, change->path);
		else if (change->change == '-' && sets_aside && revert_is_set_aside(change->path))
			keep_path(changes,
				  change->path); /* unless its directory is set aside too */
	}
}

/* A named path that the past lacks is not deleted. */
static void keep_new_paths(const struct revert *revert, const struct moment *past,
			   struct revert_changes *changes)
{
	for (size_t i = 0; i < changes->count; i++) {
		const struct subject_path *of =
			subject_find(revert->subject, changes->items[i].path);
		if (!of->implied && !inventory_find(&past->files, of->path))
			changes->items[i].change = 0;
	}
}

/*
 * Decides whether the side file of a DATABASE stays. It does if that is left alone although it differs.
 * DIFFERENCES has all changes from the present to the past.
 */
static bool follows_kept_database(const struct revert *revert, const struct moment *past,
				  const struct inventory *differences, const char *database,
				  char change)
{
	const struct inventory_entry *now = inventory_find(&revert->present.files, database);
	const struct subject_path *of = subject_find(revert->subject, database);

	if (of && subject_excludes(revert->subject, database))
		return true;
	if (!now)
		return false;
	if (revert->options.missing)
		return change != '+' || inventory_find(differences, database);
	return of && !of->implied && strcmp(of->path, database) == 0 &&
	       !inventory_find(&past->files, database);
}

[[nodiscard]] static int keep_by_options(const struct revert *revert, struct comparison *comparison,
					 const struct inventory *differences,
					 struct revert_changes *changes)
{
	char database[PATH_MAX];

	for (size_t i = 0; i < changes->count; i++) {
		struct revert_change *change = &changes->items[i];
		const char *suffix = change->change ? revert_side_suffix(change->path) : nullptr;
		bool stays = revert->options.missing && change->change != '+';
		if (suffix) {
			(void)snprintf(database, sizeof(database), "%.*s",
				       (int)(suffix - change->path), change->path);
			const bool as_side = follows_kept_database(
				revert, comparison->to, differences, database, change->change);
			const int r = as_side == stays ? 0
						       : revert_database_of(comparison,
									    change->path, database);
			if (r < 0)
				return r;
			stays = r ? as_side : stays;
		}
		if (stays && change->change == '-')
			keep_path(changes, change->path);
		if (stays)
			change->change = 0;
	}
	return 0;
}

/* ---- The list -------------------------------------------------------------------------------- */

[[nodiscard]] static int add_changes(const struct comparison *comparison,
				     const struct inventory *differences,
				     struct revert_changes *ret)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < differences->count; i++) {
		const struct inventory_entry *entry = &differences->entries[i];
		struct revert_change change = {.change = entry->change};
		if (change.change != '+')
			change.now = inventory_find(&comparison->from->files, entry->path);
		if (change.change != '-')
			change.then = inventory_find(&comparison->to->files, entry->path);
		const struct inventory_entry *known = change.then ? change.then : change.now;
		invariant(known);
		change.path = known->path;
		r = ARRAY_APPEND(ret, items, change);
	}
	return r;
}

int revert_list(struct revert *revert, struct moment *past, struct revert_changes *ret)
{
	CLEANUP(comparison_done)
	struct comparison comparison = {.subject = revert->subject,
					.from = &revert->present,
					.to = past,
					.ignored = revert->options.touch ? DIFFERS_IN_MTIME : 0,
					.ignores_stamps = true,
					.download_err = revert->err};
	CLEANUP(inventory_done) struct inventory differences = {};

	int r = comparison_run(&comparison, &differences);
	if (r >= 0)
		r = add_changes(&comparison, &differences, ret);
	if (r < 0)
		return r;
	keep_covered(revert, ret);
	keep_new_paths(revert, past, ret);
	r = keep_by_options(revert, &comparison, &differences, ret);
	revert_changes_sort(ret);
	return r < 0 ? r : revert_plan_links(revert, &comparison, ret);
}

struct comparison revert_compare_contents(struct revert *revert)
{
	return (struct comparison){.subject = revert->subject,
				   .from = &revert->present,
				   .to = &revert->past,
				   .ignored = ~(unsigned)(DIFFERS_IN_TYPE | DIFFERS_IN_CONTENTS),
				   .download_err = revert->err};
}

[[nodiscard]] static int list_copies(struct revert *revert)
{
	const struct inventory *files = &revert->past.files;
	int r = 0;

	for (size_t i = 0; r == 0 && i < files->count; i++) {
		struct inventory_entry *then = &files->entries[i];
		if (!then->cover)
			r = ARRAY_APPEND(&revert->changes, items,
					 (struct revert_change){'+', then->path, .then = then});
	}
	return r;
}

/* Missing parents return too. */
[[nodiscard]] static int find_missing(const struct revert *revert, int top,
				      struct revert_change *change)
{
	const char *rest = change->path;

	change->missing_length = strlen(change->path);
	if (revert->options.to || strcmp(subject_find(revert->subject, rest)->path, rest) != 0)
		return 0;
	/* In the standard layout, a symbolic link leads from LAYOUT_DIRECTORY to the views. */
	if (inventory_is_record(rest)) {
		top = target_mount_of(revert->subject->target)->top;
		rest += sizeof(LAYOUT_DIRECTORY);
	}
	CLEANUP(fd_close) int found = mount_path_descend(top, &rest);
	if (found >= 0 && *rest)
		change->missing_length = (size_t)(rest - change->path) + strcspn(rest, "/");
	return found < 0 ? found : 0;
}

/* Marks the changes that come or go with their directory. */
[[nodiscard]] static int find_subtrees(struct revert *revert)
{
	const struct revert_change *added = nullptr, *removed = nullptr;
	char subtree[PATH_MAX] = "";

	CLEANUP(fd_close) int top = moment_open_top(revert->subject, &revert->present);
	int r = top < 0 ? top : 0;
	for (size_t i = 0; r == 0 && i < revert->changes.count; i++) {
		struct revert_change *change = &revert->changes.items[i];
		if (change->change == '-') {
			change->in_parent = removed &&
					    selection_is_below(change->path, removed->path);
			removed = change->in_parent ? removed : change;
		} else if (change->change == '+') {
			change->in_parent = added && inventory_is_within(change->path, subtree);
			if (change->in_parent)
				continue;
			added = change;
			r = find_missing(revert, top, change);
			(void)snprintf(subtree, sizeof(subtree), "%.*s",
				       (int)change->missing_length, change->path);
		}
	}
	return r;
}

/* ---- Modification times ---------------------------------------------------------------------- */

[[nodiscard]] static int choose_time(struct comparison *of_contents, struct revert_change *change)
{
	struct inventory_entry *now =
		change->rewrites ? change->kept
				 : inventory_find(&of_contents->from->files, change->path);

	if (!now || !change->then || revert_is_of_directory(change))
		return 0;
	const int r = comparison_of_entries(of_contents, now, change->then);
	if (r > 0)
		change->time = REVERT_TIME_CURRENT;
	else if (r == 0 && moment_may_be_stamped(now, change->then))
		change->time = REVERT_TIME_KEPT;
	return r < 0 ? r : 0;
}

[[nodiscard]] static int choose_times(struct revert *revert)
{
	CLEANUP(comparison_done) struct comparison of_contents = revert_compare_contents(revert);
	int r = 0;

	for (size_t i = 0; r == 0 && i < revert->changes.count; i++)
		r = choose_time(&of_contents, &revert->changes.items[i]);
	return r;
}

struct timespec revert_time_of(const struct revert *revert, const struct revert_change *change)
{
	const struct inventory_entry *now = change->rewrites ? change->kept : change->now;

	if (revert->options.touch || change->time == REVERT_TIME_CURRENT)
		return (struct timespec){.tv_nsec = UTIME_NOW};
	return clock_timespec_of(
		(change->time == REVERT_TIME_KEPT ? now : change->then)->attr.mtime_ns);
}

/* ---- The whole plan -------------------------------------------------------------------------- */

bool revert_may_snapshot(const struct revert *revert)
{
	return faccessat(target_mount_of(revert->subject->target)->top, "snap", W_OK, AT_EACCESS) ==
		       0 ||
	       errno != EACCES;
}

int revert_failed(const struct revert *revert, int r, const char *path)
{
	char shown[SUBJECT_SHOWN_SIZE], what[RETERR_TEXT_SIZE / 2];

	if (r >= 0 || r == -EINTR || revert->err->code)
		return r;
	(void)snprintf(what, sizeof(what), "'%.200s'", revert_show(revert, path, shown));
	return target_mount_failed(target_mount_of(revert->subject->target), r, what, revert->err);
}

const char *revert_show(const struct revert *revert, const char *path,
			char ret[static SUBJECT_SHOWN_SIZE])
{
	const struct subject_path *of = subject_find(revert->subject, path);
	const char *to = revert->options.to;
	char place[PATH_MAX];

	if (!to || !of)
		return subject_show(revert->subject, path, ret);
	const size_t parent = inventory_parent_length(of->path);
	const char *side = of->implied ? revert_side_suffix(of->path) : nullptr;
	if (revert->to_directory)
		(void)snprintf(place, sizeof(place), "%s%s%s", to,
			       to[strlen(to) - 1] == '/' ? "" : "/",
			       of->path + parent + (parent > 0));
	else
		(void)snprintf(place, sizeof(place), "%s%s", to, side ? side : "");
	return subject_show_at(of, path, place, ret);
}

/* Reads STATE, and the present, again if the subject grows by the files of a database. */
[[nodiscard]] static int read_with_databases(struct revert *revert, struct moment *state)
{
	int r = moment_read(revert->subject, state, MOMENT_WHOLE);
	if (r == 0)
		r = revert_add_databases(revert, state);
	if (r <= 0)
		return r;
	moment_done(&revert->present);
	moment_done(state);
	r = state->source == MOMENT_BUCKET
		    ? moment_fetch(revert->subject, state->time_ns, state, revert->err)
		    : moment_read(revert->subject, state, MOMENT_WHOLE);
	return r < 0 ? r : moment_read(revert->subject, &revert->present, MOMENT_WHOLE);
}

/* Without its contents, no state could be chosen. */
[[nodiscard]] static int refuse_closed(const struct revert *revert, const struct moment *state)
{
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < state->files.count; i++) {
		const struct inventory_entry *entry = &state->files.entries[i];
		if (entry->cover != COVER_CLOSED)
			continue;
		const bool is_present = state->source == MOMENT_PRESENT;
		return reterr_set(
			revert->err, -EACCES, "'%.200s' %s closed to this user: %s",
			subject_show(revert->subject, entry->path, shown),
			is_present ? "is" : "was",
			is_present && entry->attr.uid == geteuid()
				? "open it with `chmod -R u+rX`, or leave it out with --exclude"
				: "leave it out with --exclude, or revert as root");
	}
	return 0;
}

/* A path that only the present has stays. One that neither has is probably a typing error. */
[[nodiscard]] static int check_paths(const struct revert *revert)
{
	const struct subject *subject = revert->subject;
	char time[UTC_TEXT_SIZE];
	size_t named = 0;

	(void)utc_format((uint64_t)revert->past.time_ns, time);
	for (size_t i = 0; i < subject->count; i++)
		named += !subject->paths[i].implied;
	for (size_t i = 0; i < subject->count; i++) {
		const struct subject_path *path = &subject->paths[i];
		if (path->implied || inventory_find(&revert->past.files, path->path))
			continue;
		if (named > 1 && revert->past.files.count > 0 &&
		    inventory_find(&revert->present.files, path->path))
			log_warning("'%s' did not exist in the state of %s, and stays as it is",
				    path->shown, time);
		else
			return reterr_set(revert->err, -ENOENT,
					  "%s%.150s%s did not exist in the state of %s; %s",
					  named > 1 ? "'" : "it", named > 1 ? path->shown : "",
					  named > 1 ? "'" : "", time,
					  named > 1 ? "check its spelling, or revert it by itself"
						    : "`protofs history` lists its versions");
	}
	return 0;
}

static bool matches_any(const struct subject *subject, const struct subject_exclusion *exclusion,
			const struct inventory *files)
{
	for (size_t i = 0; i < files->count; i++)
		if (files->entries[i].cover &&
		    subject_matches(subject, exclusion, files->entries[i].path))
			return true;
	return false;
}

static bool keeps_new_type(const struct revert *revert, const struct inventory_entry *now)
{
	const struct inventory_entry *then = inventory_find(&revert->past.files, now->path);

	return S_ISDIR(now->attr.mode) && !now->cover && then && !S_ISDIR(then->attr.mode) &&
	       !revert->options.missing && !revert_changes_find(&revert->changes, now->path);
}

static void warn_of_covered(const struct revert *revert)
{
	const struct subject *subject = revert->subject;
	const struct inventory *files = &revert->present.files;
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; !revert->options.to && i < files->count; i++) {
		const struct inventory_entry *now = &files->entries[i];
		if (now->cover == COVER_MOUNT)
			log_warning("skipping '%s', which is another mount",
				    subject_show(subject, now->path, shown));
		else if (keeps_new_type(revert, now))
			log_warning(
				"'%s' stays a directory, since it holds a path that is left alone",
				subject_show(subject, now->path, shown));
	}
	for (size_t i = 0; i < subject->exclusions.count; i++) {
		const struct subject_exclusion *exclusion = &subject->exclusions.items[i];
		if (!exclusion->matches_neighbour && !matches_any(subject, exclusion, files) &&
		    !matches_any(subject, exclusion, &revert->past.files))
			log_warning("--exclude '%s' matches nothing", exclusion->given);
	}
}

/* Names the missing paths that do not return, except those within such a path, or an excluded one. */
static void warn_of_omitted(const struct revert *revert)
{
	const struct inventory *present = &revert->present.files;
	char parent[PATH_MAX], shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < revert->past.files.count; i++) {
		const struct inventory_entry *then = &revert->past.files.entries[i];
		if (then->cover || inventory_find(present, then->path) ||
		    revert_changes_find(&revert->changes, then->path))
			continue;
		(void)snprintf(parent, sizeof(parent), "%.*s",
			       (int)inventory_parent_length(then->path), then->path);
		const struct inventory_entry *above = inventory_find(present, parent);
		if (above ? above->cover
			  : inventory_find(&revert->past.files, parent) &&
				    !revert_changes_find(&revert->changes, parent))
			continue;
		log_warning(
			"leaving out '%s', which cannot return without a change to another path",
			subject_show(revert->subject, then->path, shown));
	}
}

static bool has_directory(const struct moment *state, const char *path)
{
	const struct inventory_entry *entry = inventory_find(&state->files, path);

	return entry && S_ISDIR(entry->attr.mode);
}

[[nodiscard]] static int find_doubt(const struct revert *revert, struct comparison *comparison,
				    const struct revert_change *change, const char **ret)
{
	const char *named = subject_find(revert->subject, change->path)->path;
	const bool in_directory = has_directory(&revert->present, named) ||
				  has_directory(&revert->past, named);

	if (text_after(revert->past.snapshot, REVERT_SAVED_PREFIX) && change->change != '+')
		*ret = "an earlier revert has saved that state, so it may hold the mistake again";
	else if (in_directory && (change->change != '+' || change->rewrites))
		*ret = "that may also undo other work in the directory";
	else if (revert_meets_log(revert, change))
		*ret = "a database with a -wal is not saved at each commit, so that may undo more than the last one";
	if (*ret || change->change != 'M')
		return 0;
	const int r = comparison_of_entries(comparison, change->now, change->then);
	if (r > 0 && r & (DIFFERS_IN_MODE | DIFFERS_IN_OWNER | DIFFERS_IN_XATTRS))
		*ret = "no state is saved before a change of attributes, so that may also undo earlier work";
	return r < 0 ? r : 0;
}

/* If the user has not chosen the state, it is only the last one saved before the mistake. */
[[nodiscard]] static int find_doubts(struct revert *revert)
{
	CLEANUP(comparison_done)
	struct comparison comparison = {
		.subject = revert->subject, .from = &revert->present, .to = &revert->past};
	const struct revert_options *options = &revert->options;
	int r = 0;

	if (options->at_ns || options->snapshot || options->to || options->missing)
		return 0;
	for (size_t i = 0; r == 0 && !revert->doubt && i < revert->changes.count; i++)
		r = find_doubt(revert, &comparison, &revert->changes.items[i], &revert->doubt);
	return r;
}

int revert_begin(struct revert *revert)
{
	const char *to = revert->options.to;
	struct stat st;

	revert->to_directory = to && stat(to, &st) == 0 && S_ISDIR(st.st_mode);
	if (to && !revert->to_directory && revert->subject->count > 1)
		return reterr_set(revert->err, -ENOTDIR,
				  "with several paths, --to must name an existing directory");
	revert->present.time_ns = INT64_MAX;
	int r = moment_read(revert->subject, &revert->present, MOMENT_SHALLOW);
	if (r == 0)
		r = revert_add_databases(revert, &revert->present);
	if (r <= 0)
		return r;
	moment_done(&revert->present);
	return moment_read(revert->subject, &revert->present, MOMENT_SHALLOW);
}

int revert_read_present(struct revert *revert)
{
	const int r = moment_read(revert->subject, &revert->present, MOMENT_WHOLE);

	return r < 0 || revert->options.to ? r : refuse_closed(revert, &revert->present);
}

int revert_plan(struct revert *revert)
{
	const char *to = revert->options.to;

	int r = read_with_databases(revert, &revert->past);
	if (r == 0)
		r = refuse_closed(revert, &revert->past);
	if (r == 0 && !to)
		r = revert_imply_companions(revert);
	if (r == 0)
		r = check_paths(revert);
	if (r == 0)
		r = to ? list_copies(revert) : revert_list(revert, &revert->past, &revert->changes);
	if (r == 0 && !to)
		r = choose_times(revert);
	if (r == 0 && !to)
		r = revert_find_strays(revert);
	if (r < 0)
		return r;
	warn_of_covered(revert);
	warn_of_omitted(revert);
	r = find_doubts(revert);
	return r < 0 ? r : find_subtrees(revert);
}

void revert_forget_plan(struct revert *revert)
{
	revert_changes_done(&revert->changes);
	moment_done(&revert->past);
	revert->past = (struct moment){};
	revert->doubt = nullptr;
}

void revert_done(struct revert *revert)
{
	revert_forget_plan(revert);
	free(revert->strays.items);
	inventory_done(&revert->strays.differing);
	moment_done(&revert->present);
}
