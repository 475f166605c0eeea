/*
 * An SQLite database is its file together with the write-ahead log or rollback journal beside it. With
 * the side files of another time, SQLite loses commits or corrupts it. So all of them return together.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "admin/history/revert_internal.h"

enum { SIDE_WAL, SIDE_JOURNAL, SIDE_SHM, SIDES, PAGE_SIZE_MIN = 512 };

static const char *const suffixes[SIDES] = {"-wal", "-journal", "-shm"};

/* An encrypted database has no header, but its side files do. */
static const struct {
	const char *suffix, *magic;
} headers[] = {
	{"", "SQLite format 3"},
	{"-wal", "\x37\x7f\x06"},
	{"-journal", "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7"},
};

const char *revert_side_suffix(const char *path)
{
	const char *end = strrchr(path, '-');

	for (size_t i = 0; end && end > path && end[-1] != '/' && i < SIDES; i++)
		if (strcmp(end, suffixes[i]) == 0 && !inventory_is_record(path))
			return end;
	return nullptr;
}

/* Returns 1 if the file PATH + SUFFIX begins with MAGIC. A file that is closed to this user does not. */
[[nodiscard]] static int begins_with(struct comparison *comparison, const struct moment *state,
				     const char *path, const char *suffix, const char *magic)
{
	const size_t size = strlen(magic);
	char whole[PATH_MAX], head[32];

	if (snprintf(whole, sizeof(whole), "%s%s", path, suffix) >= PATH_MAX)
		return 0;
	const int r = comparison_peek(comparison, state, whole, head, size);
	if (r == -ENOENT || r == -EACCES || r == -ENAMETOOLONG)
		return 0;
	/* A lost file must be replaceable. To be safe, it counts as a database. */
	if (r == -EIO && state->source == MOMENT_PRESENT)
		return 1;
	return r < 0 ? r : (size_t)r == size && memcmp(head, magic, size) == 0;
}

[[nodiscard]] static int is_database(struct comparison *comparison, const char *path)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < 2 * ARRAY_SIZE(headers); i++)
		r = begins_with(comparison, i % 2 ? comparison->to : comparison->from, path,
				headers[i / 2].suffix, headers[i / 2].magic);
	return r;
}

int revert_database_of(struct comparison *comparison, const char *path, char ret[static PATH_MAX])
{
	const char *suffix = revert_side_suffix(path);

	if (!suffix)
		return 0;
	(void)snprintf(ret, PATH_MAX, "%.*s", (int)(suffix - path), path);
	return is_database(comparison, ret);
}

/* ---- Completing the subject ------------------------------------------------------------------ */

/* Spares most files the read of their header, which may have been evicted. */
[[nodiscard]] static int may_be_database(struct comparison *comparison, const char *path)
{
	const struct moment *state = comparison->to;
	const struct inventory_entry *entry = inventory_find(&state->files, path);
	int r = 0;

	if (inventory_is_record(path) || (entry && !S_ISREG(entry->attr.mode)))
		return 0;
	/* Its journal may be in a state that is yet to be chosen. */
	if (state->source == MOMENT_PRESENT && entry && entry->attr.size > 0 &&
	    entry->attr.size % PAGE_SIZE_MIN == 0)
		return 1;
	for (size_t i = 0; r == 0 && i < SIDES; i++)
		r = begins_with(comparison, state, path, suffixes[i], "");
	return r;
}

/* Adds the files of the database that NAMED belongs to, if any, to FOUND: a path, and how to show it. */
[[nodiscard]] static int find_set(const struct revert *revert, struct comparison *comparison,
				  const struct subject_path *named, struct inventory *found)
{
	const char *suffix = revert->options.to ? nullptr : revert_side_suffix(named->path);
	char database[PATH_MAX], path[PATH_MAX], shown[SUBJECT_SHOWN_SIZE], stem[PATH_MAX];

	int r = suffix ? revert_database_of(comparison, named->path, database) : 0;
	if (r == 0) {
		suffix = "";
		(void)snprintf(database, sizeof(database), "%s", named->path);
		r = may_be_database(comparison, database);
		r = r > 0 ? is_database(comparison, database) : r;
	}
	if (r <= 0)
		return r;
	const size_t length = strlen(named->shown);
	(void)snprintf(stem, sizeof(stem), "%.*s",
		       (int)(length > strlen(suffix) ? length - strlen(suffix) : length),
		       named->shown);
	r = 0;
	for (size_t i = 0; r == 0 && i <= SIDES; i++) {
		const char *side = i < SIDES ? suffixes[i] : "";
		if (snprintf(path, sizeof(path), "%s%s", database, side) >= PATH_MAX ||
		    strlen(path) - inventory_parent_length(path) > NAME_MAX)
			continue;
		(void)snprintf(shown, sizeof(shown), "%s%s", stem, side);
		r = inventory_add(found, (struct inventory_entry){}, path);
		if (r == 0)
			r = inventory_add(found, (struct inventory_entry){}, shown);
	}
	return r;
}

int revert_add_databases(struct revert *revert, struct moment *state)
{
	CLEANUP(comparison_done)
	struct comparison comparison = {.subject = revert->subject,
					.from = &revert->present,
					.to = state,
					.download_err = revert->err};
	CLEANUP(inventory_done) struct inventory found = {};
	struct subject *subject = revert->subject;
	const size_t count = subject->count;
	int r = 0;

	for (size_t i = 0; r >= 0 && i < count; i++)
		if (!subject->paths[i].implied && *subject->paths[i].path)
			r = find_set(revert, &comparison, &subject->paths[i], &found);
	for (size_t i = 0; r >= 0 && i < found.count; i += 2)
		r = subject_imply(subject, found.entries[i].path, found.entries[i + 1].path);
	return r < 0 ? r : subject->count > count;
}

/* ---- The write-ahead log --------------------------------------------------------------------- */

/* Returns RET: the database that PATH would belong to. */
static const char *stem_of(const char *path, char ret[static PATH_MAX])
{
	const char *suffix = revert_side_suffix(path);

	(void)snprintf(ret, PATH_MAX, "%.*s", suffix ? (int)(suffix - path) : PATH_MAX - 1, path);
	return ret;
}

static const struct inventory_entry *find_log(const struct moment *state, const char *database)
{
	char path[PATH_MAX];

	return snprintf(path, sizeof(path), "%s%s", database, suffixes[SIDE_WAL]) < PATH_MAX
		       ? inventory_find(&state->files, path)
		       : nullptr;
}

bool revert_meets_log(const struct revert *revert, const struct revert_change *change)
{
	char stem[PATH_MAX];
	const char *database = stem_of(change->path, stem);

	return (change->now || inventory_find(&revert->present.files, database)) &&
	       (find_log(&revert->present, database) || find_log(&revert->past, database));
}
