/*
 * Keeps a binary file together with its companions (companion.h), whichever program wrote them. Names
 * are only a guess, so a revert adds no such file to its paths. It refuses to split a pair, and the user
 * names the other file or excludes it. The side files of SQLite are left to revert_database.c.
 *
 * A "stem" of a path is a shorter path that it extends. A "stray" is one of a pair whose contents differ
 * between the two states, and that would stay while the other changes.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/history/companion.h"
#include "admin/history/revert_internal.h"
#include "base/array.h"

/* Shortens STEM, which starts as a copy of PATH, to the next stem of PATH. Returns false at the end. */
static bool next_stem(const char *path, char stem[static PATH_MAX])
{
	const size_t parent = inventory_parent_length(path), name = parent + (parent > 0);

	for (size_t end = strlen(stem); end > name + 1;) {
		stem[--end] = '\0';
		if (companion_extends(stem, path))
			return true;
	}
	return false;
}

static bool is_file(const struct inventory_entry *entry)
{
	return entry && S_ISREG(entry->attr.mode) && !entry->cover &&
	       !inventory_is_record(entry->path);
}

/* Returns nullptr unless PATH is one of the subject's own paths. */
static struct subject_path *find_named(const struct revert *revert, const char *path)
{
	const struct subject_path *of = subject_find(revert->subject, path);

	return of && strcmp(of->path, path) == 0
		       ? &revert->subject->paths[of - revert->subject->paths]
		       : nullptr;
}

static bool is_named_file(const struct revert *revert, const char *path)
{
	return find_named(revert, path) && (is_file(inventory_find(&revert->present.files, path)) ||
					    is_file(inventory_find(&revert->past.files, path)));
}

/* Returns 1 if LONGER, which extends STEM, is a companion of it. */
[[nodiscard]] static int is_pair(struct comparison *comparison, const char *stem,
				 const char *longer)
{
	const struct moment *const states[] = {comparison->from, comparison->to};
	uint8_t head[COMPANION_HEAD_SIZE];
	char database[PATH_MAX];

	if (revert_is_set_aside(longer))
		return 0;
	int r = revert_database_of(comparison, longer, database);
	if (r < 0 || (r > 0 && strcmp(database, stem) == 0))
		return r < 0 ? r : 0;
	for (size_t i = 0; i < ARRAY_SIZE(states); i++) {
		r = comparison_peek(comparison, states[i], stem, head, sizeof(head));
		if (r > 0 && companion_is_binary((struct slice){head, (size_t)r}))
			return 1;
		/* A lost file must be replaceable, so its past decides. */
		if (r < 0 && r != -ENOENT && r != -EACCES &&
		    !(r == -EIO && states[i]->source == MOMENT_PRESENT))
			return r;
	}
	return 0;
}

/* ---- Named files that the past lacks --------------------------------------------------------- */

/* Returns 1 if LACKING is new and PARTNER returns, or if an earlier revert may have removed LACKING. */
[[nodiscard]] static int may_go_along(struct comparison *comparison,
				      const struct subject_path *lacking, const char *partner)
{
	struct inventory_entry *then = inventory_find(&comparison->to->files, partner);
	struct inventory_entry *now = inventory_find(&comparison->from->files, partner);
	const struct inventory_entry *new = inventory_find(&comparison->from->files, lacking->path);

	if (lacking->implied || !is_file(then) || (new && !is_file(new)) ||
	    inventory_find(&comparison->to->files, lacking->path))
		return 0;
	const int r = new &&now ? comparison_of_entries(comparison, now, then) : 1;
	return r < 0 ? r : r > 0;
}

[[nodiscard]] static int imply_pair(struct comparison *comparison, struct subject_path *stem,
				    struct subject_path *longer)
{
	struct subject_path *lacking = inventory_find(&comparison->to->files, stem->path) ? longer
											  : stem;

	int r = may_go_along(comparison, lacking, (lacking == stem ? longer : stem)->path);
	if (r > 0)
		r = is_pair(comparison, stem->path, longer->path);
	lacking->implied |= r > 0;
	return r < 0 ? r : 0;
}

int revert_imply_companions(struct revert *revert)
{
	CLEANUP(comparison_done) struct comparison comparison = revert_compare_contents(revert);
	struct subject *subject = revert->subject;
	char stem[PATH_MAX];
	int r = 0;

	for (size_t i = 0; r == 0 && i < subject->count; i++) {
		struct subject_path *longer = &subject->paths[i];
		(void)snprintf(stem, sizeof(stem), "%s", longer->path);
		while (r == 0 && next_stem(longer->path, stem)) {
			struct subject_path *named = find_named(revert, stem);
			r = named ? imply_pair(&comparison, named, longer) : 0;
		}
	}
	return r;
}

/* ---- The neighbours of named files ----------------------------------------------------------- */

/* Adds PATH to NEIGHBOURS if it lies outside the subject, and is a regular file in STATE. */
[[nodiscard]] static int add_neighbour(struct comparison *comparison, const struct moment *state,
				       const char *path, struct subject *neighbours)
{
	if (subject_find(comparison->subject, path))
		return 0;
	int r = comparison_peek(comparison, state, path, (char[1]){}, 0);
	if (r == 0 || r == -EWOULDBLOCK) /* a program holds a lease on it */
		r = subject_imply(neighbours, path, path);
	return r >= 0 || r == -ENOENT || r == -EACCES ? 0 : r;
}

/* Adds the files in DIRECTORY that extend a named one. */
[[nodiscard]] static int add_extensions(const struct revert *revert, struct comparison *comparison,
					const struct moment *state, const char *directory,
					struct subject *neighbours)
{
	CLEANUP(inventory_done) struct inventory listed = {};
	char stem[PATH_MAX];

	int r = comparison_list(comparison, state, directory, &listed);
	if (r == -ENOENT || r == -ENOTDIR || r == -EACCES)
		return 0;
	for (size_t i = 0; r == 0 && i < listed.count; i++) {
		const char *path = listed.entries[i].path;
		(void)snprintf(stem, sizeof(stem), "%s", path);
		while (r == 0 && next_stem(path, stem))
			if (is_named_file(revert, stem))
				r = add_neighbour(comparison, state, path, neighbours);
	}
	return r;
}

/* Adds the files of STATE whose names could pair them with a named file. */
[[nodiscard]] static int add_neighbours(const struct revert *revert, struct comparison *comparison,
					const struct moment *state, struct subject *neighbours)
{
	CLEANUP(inventory_done) struct inventory directories = {};
	char stem[PATH_MAX];
	int r = 0;

	for (size_t i = 0; r == 0 && i < revert->subject->count; i++) {
		const char *path = revert->subject->paths[i].path;
		if (!is_named_file(revert, path))
			continue;
		(void)snprintf(stem, sizeof(stem), "%s", path);
		while (r == 0 && next_stem(path, stem))
			r = add_neighbour(comparison, state, stem, neighbours);
		stem[inventory_parent_length(path)] = '\0';
		if (r == 0)
			r = inventory_add(&directories, (struct inventory_entry){}, stem);
	}
	inventory_sort(&directories);
	for (size_t i = 0; r == 0 && i < directories.count; i++) {
		const char *directory = directories.entries[i].path;
		if (i == 0 || strcmp(directory, directories.entries[i - 1].path) != 0)
			r = add_extensions(revert, comparison, state, directory, neighbours);
	}
	return r;
}

static void note_exclusions(const struct subject *neighbours)
{
	for (size_t i = 0; i < neighbours->exclusions.count; i++) {
		struct subject_exclusion *exclusion = &neighbours->exclusions.items[i];
		for (size_t j = 0; j < neighbours->count; j++)
			exclusion->matches_neighbour |=
				subject_matches(neighbours, exclusion, neighbours->paths[j].path);
	}
}

[[nodiscard]] static int compare_neighbours(struct revert *revert, const struct subject *neighbours,
					    struct inventory *ret)
{
	CLEANUP(moment_done) struct moment now = {.time_ns = INT64_MAX};
	CLEANUP(moment_done)
	struct moment then = {.source = revert->past.source, .time_ns = revert->past.time_ns};
	CLEANUP(comparison_done) struct comparison comparison = revert_compare_contents(revert);

	memcpy(then.snapshot, revert->past.snapshot, sizeof(then.snapshot));
	comparison.subject = neighbours;
	comparison.from = &now;
	comparison.to = &then;
	int r = then.source == MOMENT_BUCKET
			? moment_fetch(neighbours, then.time_ns, &then, revert->err)
			: moment_read(neighbours, &then, MOMENT_SHALLOW);
	if (r == 0)
		r = moment_read(neighbours, &now, MOMENT_SHALLOW);
	return r < 0 ? r : comparison_run(&comparison, ret);
}

/* Adds the neighbours that differ to RET. They form a second subject, which borrows all but its paths. */
[[nodiscard]] static int list_neighbours(struct revert *revert, struct comparison *comparison,
					 struct inventory *ret)
{
	struct subject neighbours = *revert->subject;

	neighbours.paths = nullptr;
	neighbours.count = neighbours.capacity = 0;
	int r = add_neighbours(revert, comparison, &revert->present, &neighbours);
	if (r == 0)
		r = add_neighbours(revert, comparison, &revert->past, &neighbours);
	note_exclusions(&neighbours);
	if (r == 0 && neighbours.count > 0 && revert->changes.count > 0)
		r = compare_neighbours(revert, &neighbours, ret);
	subject_drop_files(&neighbours);
	free(neighbours.paths);
	return r;
}

/* ---- Strays ---------------------------------------------------------------------------------- */

/* Whether the revert changes, removes or brings back the contents of the regular file PATH. */
static bool changes_contents(const struct revert *revert, const char *path)
{
	const struct revert_change *change = revert_changes_find(&revert->changes, path);

	return change && (change->change != 'M' || change->time == REVERT_TIME_CURRENT) &&
	       (is_file(inventory_find(&revert->present.files, path)) || is_file(change->then));
}

static bool stays(const struct revert *revert, const struct inventory_entry *differing)
{
	return is_file(differing) && !revert_changes_find(&revert->changes, differing->path);
}

/* Notes DIFFERING as a stray if it is one of a pair with the file CHANGED. */
[[nodiscard]] static int note_stray(struct revert *revert, struct comparison *comparison,
				    struct inventory_entry *differing, const char *changed)
{
	if (!stays(revert, differing) || !changes_contents(revert, changed))
		return 0;
	const int r = strlen(changed) < strlen(differing->path)
			      ? is_pair(comparison, changed, differing->path)
			      : is_pair(comparison, differing->path, changed);
	if (r <= 0)
		return r;
	differing->cover = COVER_EXCLUDED; /* so that it is noted once */
	return ARRAY_APPEND(
		&revert->strays, items,
		(struct revert_stray){differing->path,
				      revert_changes_find(&revert->changes, changed)->path});
}

int revert_find_strays(struct revert *revert)
{
	CLEANUP(comparison_done) struct comparison comparison = revert_compare_contents(revert);
	struct inventory *differing = &revert->strays.differing;
	char stem[PATH_MAX];

	int r = list_neighbours(revert, &comparison, differing);
	if (r >= 0 && revert->options.missing && revert->changes.count > 0)
		r = comparison_run(&comparison, differing);
	if (r < 0 || differing->count == 0)
		return r;
	inventory_sort(differing);
	r = 0;
	for (size_t i = 0; r == 0 && i < differing->count; i++) {
		struct inventory_entry *longer = &differing->entries[i];
		(void)snprintf(stem, sizeof(stem), "%s", longer->path);
		while (r == 0 && next_stem(longer->path, stem))
			r = note_stray(revert, &comparison, longer, stem);
	}
	for (size_t i = 0; r == 0 && i < revert->changes.count; i++) {
		const char *longer = revert->changes.items[i].path;
		(void)snprintf(stem, sizeof(stem), "%s", longer);
		while (r == 0 && next_stem(longer, stem))
			r = note_stray(revert, &comparison, inventory_find(differing, stem),
				       longer);
	}
	return r;
}
