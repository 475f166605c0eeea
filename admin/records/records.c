/* Paths and directories of records; see records.h. */
#include "admin/records/records.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/records/internal.h"
#include "base/compare.h"
#include "codec/render.h"
#include "fs/atoms/in.h"
#include "tree/journal/journal.h"
#include "tree/records/nested.h"

/* Of the names that are sorted at once: on all levels together, and at least on each. */
constexpr int LISTED_SIZE_MAX = 64 << 20;
constexpr int LISTED_SIZE_MIN = 16 << 10;

static int begin(struct reterr *err, struct records **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	(*ret)->err = err;
	(*ret)->payload.max = RENDER_PAYLOAD_MAX;
	return 0;
}

int records_open_tree(struct engine *engine, struct tree *tree, struct reterr *err,
		      struct records **ret)
{
	const int r = begin(err, ret);
	if (r < 0)
		return r;
	(*ret)->ops = &records_in_tree;
	(*ret)->engine = engine;
	(*ret)->tree = tree;
	return records_in_tree.enter(*ret, nullptr, nullptr, &(*ret)->top);
}

/* Without a daemon, this process tells the journal who makes the changes. */
[[nodiscard]] static int begin_as_author(struct records *records)
{
	struct authors *authors;

	const int r = authors_new(&authors);
	if (r < 0)
		return r;
	authors_describe(authors, &(struct author_caller){.thread = gettid(), .uid = geteuid()},
			 &records->author);
	authors_free(authors);
	tree_journal_begin(records->tree, author_slice(&records->author));
	return 0;
}

int records_open(struct target *target, struct reterr *err, struct records **ret)
{
	struct tree *tree = nullptr;

	int r = target->ops->mounted ? begin(err, ret) : target_direct_tree(target, &tree, err);
	if (r < 0)
		return r;
	if (target->ops->mounted) {
		(*ret)->ops = &records_in_mount;
		(*ret)->target = target;
		return records_in_mount.enter(*ret, nullptr, nullptr, &(*ret)->top);
	}
	struct engine *engine = target_direct_store(target)->engine;
	r = records_open_tree(engine, tree, err, ret);
	if (r < 0)
		return r;
	(*ret)->target = target;
	return begin_as_author(*ret);
}

void records_close(struct records **records)
{
	if (!*records)
		return;
	if ((*records)->author.size > 0)
		tree_journal_end();
	records_events_raise(&(*records)->events, (*records)->top.iter.fd);
	dir_iter_close(&(*records)->top.iter);
	dir_iter_close(&(*records)->current.iter);
	buf_done(&(*records)->payload);
	free(*records);
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* The length of the directories in PATH, with the last slash. */
static size_t parent_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) + 1 : 0;
}

static void leave(struct records *records)
{
	dir_iter_close(&records->current.iter);
	records->current = (struct records_dir){};
	records->path[0] = '\0';
}

static const struct records_dir *current(const struct records *records)
{
	return records->path[0] ? &records->current : &records->top;
}

static int descend(struct records *records, const char *name, bool create)
{
	struct records_dir next = {};
	const size_t length = strlen(records->path);

	int r = records->ops->enter(records, current(records), name, &next);
	if (r == -ENOENT && create) {
		r = records->ops->mkdir(records, current(records), name);
		if (r == 0 || r == -EEXIST)
			r = records->ops->enter(records, current(records), name, &next);
	}
	if (r == -ENOTDIR && create)
		return reterr_set(
			records->err, r,
			"'%.300s%s' is a record, so it cannot be a directory: remove it first",
			records->path, name);
	if (r == -ENAMETOOLONG && create)
		return reterr_set(records->err, r,
				  "the path of a directory has at most %d levels and %d bytes",
				  NESTED_DEPTH_MAX, NESTED_PATH_SIZE - NAME_MAX - 2);
	if (r < 0)
		return r;
	dir_iter_close(&records->current.iter);
	records->current = next;
	(void)snprintf(records->path + length, sizeof(records->path) - length, "%s/", name);
	return 0;
}

/* Makes the first LENGTH bytes of PATH the current directory. */
static int change_directory(struct records *records, const char *path, size_t length, bool create)
{
	char name[NAME_MAX + 1];
	size_t done = strlen(records->path);
	int r = 0;

	if (done > length || memcmp(records->path, path, done) != 0) {
		leave(records);
		done = 0;
	}
	while (r == 0 && done < length) {
		const size_t size = strcspn(path + done, "/");
		(void)snprintf(name, sizeof(name), "%.*s", (int)size, path + done);
		r = descend(records, name, create);
		done += size + 1;
	}
	return r;
}

int records_make_parents(struct records *records, const char *path)
{
	leave(records);
	return change_directory(records, path, parent_length(path), true);
}

static int remove_item(struct records *records, const struct records_item *item)
{
	const size_t name_at = parent_length(item->name);

	int r = change_directory(records, item->name, name_at, false);
	if (r == 0)
		r = records->ops->remove(records, current(records), item->name + name_at,
					 item->directory);
	return r == -ENOENT || r == -ENOTDIR || r == -EISDIR || r == -ENOTEMPTY ? 0 : r;
}

int records_put(struct records *records, struct records_item *items, size_t count)
{
	size_t run = 1;

	if (items->deleted || items->directory) {
		const int r = items->deleted ? remove_item(records, items)
					     : change_directory(records, items->name,
								strlen(items->name), true);
		return r < 0 ? r : 1;
	}
	while (run < count && run < BATCH_ITEMS_MAX && !items[run].directory && !items[run].deleted)
		run++;
	int r = records->ops->put(records, items, run);
	if (r == -ENOENT || r == -ENOTDIR) {
		r = records_make_parents(records, items->name);
		if (r == 0)
			r = records->ops->put(records, items, run);
	}
	if (r == -EISDIR)
		return reterr_set(
			records->err, r,
			"'%.300s' is a directory, so it cannot be a record: remove it first",
			items->name);
	return r;
}

int records_sync(struct records *records)
{
	return records->ops->sync(records);
}

/* ---- Reading: a directory is listed in the order of hashes, so its names are sorted by inode - */

struct walk {
	struct records *records;
	size_t length; /* of the directory's path, in RECORDS */
	size_t room;
	records_fn *fn;
	void *arg;
};

static int visit_item(void *arg, const struct records_item *found)
{
	const struct walk *walk = arg;
	struct records *records = walk->records;
	struct records_item item = *found;
	const size_t size = strlen(found->name) + 1;

	if (walk->length + size > sizeof(records->path))
		return reterr_set(records->err, -ENAMETOOLONG, "the path of '%s' is too long",
				  found->name);
	memcpy(records->path + walk->length, found->name, size);
	item.name = records->path;
	return slice_starts_with(slice_of_text(item.name), ATOMS_IN_TRANSIENT)
		       ? 0
		       : walk->fn(walk->arg, &item);
}

static int walk_directory(struct walk *walk, struct records_dir *dir);

static int visit_directory(struct walk *walk, const struct records_dir *parent, const char *name,
			   size_t listed)
{
	struct records *records = walk->records;
	struct records_dir dir = {};
	struct walk below = *walk;

	int r = records->ops->enter(records, parent, name, &dir);
	if (r < 0)
		return r == -ENOENT || r == -ENOTDIR ? 1 : r;
	r = visit_item(walk, &(struct records_item){.name = name, .directory = true});
	if (r == 0) {
		below.length += strlen(name) + 1;
		below.room = walk->room > listed + LISTED_SIZE_MIN ? walk->room - listed
								   : LISTED_SIZE_MIN;
		records->path[below.length - 1] = '/';
		r = walk_directory(&below, &dir);
	}
	dir_iter_close(&dir.iter);
	return r < 0 ? r : 1;
}

static int visit_listed(struct walk *walk, const struct records_dir *dir,
			const struct records_listing *listing)
{
	struct records_entry *entries = (void *)listing->entries.data;
	const size_t count = listing->entries.size / sizeof(*entries);
	const char *names = (const char *)listing->names.data;
	int r = 0;

	SORT(entries, count, compare_u64);
	for (size_t done = 0; r >= 0 && done < count; done += (size_t)r) {
		size_t run = 0;
		while (done + run < count && run < BATCH_ITEMS_MAX &&
		       !entries[done + run].directory)
			run++;
		r = run > 0 ? walk->records->ops->get(walk->records, dir, names, entries + done,
						      run, visit_item, walk)
			    : visit_directory(walk, dir, names + entries[done].name_at,
					      records_listing_size(listing));
	}
	return r < 0 ? r : 0;
}

/* PATH_MAX bounds the recursion. */
static int walk_directory(struct walk *walk, struct records_dir *dir)
{
	CLEANUP(records_listing_done)
	struct records_listing listing = {
		.entries.max = LISTED_SIZE_MAX, .names.max = LISTED_SIZE_MAX, .room = walk->room};
	int r;

	do {
		buf_clear(&listing.entries);
		buf_clear(&listing.names);
		r = walk->records->ops->list(walk->records, dir, &listing);
		if (r == 0)
			r = listing.error < 0 ? listing.error : visit_listed(walk, dir, &listing);
	} while (r == 0 && records_listing_size(&listing) >= listing.room);
	return r;
}

int records_each(struct records *records, const char *directory, records_fn *fn, void *arg)
{
	struct walk walk = {.records = records, .room = LISTED_SIZE_MAX, .fn = fn, .arg = arg};

	leave(records);
	int r = directory ? change_directory(records, directory, strlen(directory), false) : 0;
	if (r == -ENOENT || r == -ENOTDIR) {
		leave(records);
		return 0;
	}
	walk.length = strlen(records->path);
	if (r == 0 && directory)
		r = fn(arg, &(struct records_item){.name = directory, .directory = true});
	if (r == 0)
		r = walk_directory(&walk, directory ? &records->current : &records->top);
	leave(records);
	return r < 0 ? r : 1;
}

struct lookup {
	records_fn *fn;
	void *arg;
	bool found;
};

static int visit_found(void *arg, const struct records_item *item)
{
	struct lookup *lookup = arg;

	lookup->found = true;
	return lookup->fn(lookup->arg, item);
}

int records_get(struct records *records, const char *path, records_fn *fn, void *arg)
{
	struct lookup lookup = {fn, arg, false};
	const size_t name_at = parent_length(path);

	int r = batch_path_problem(path) ? -ENOENT
					 : change_directory(records, path, name_at, false);
	if (r == 0)
		r = records->ops->get(records, current(records), path + name_at,
				      &(struct records_entry){}, 1, visit_found, &lookup);
	if (!lookup.found && (r >= 0 || r == -ENOENT || r == -ENOTDIR))
		return reterr_set(records->err, -ENOENT, "it has no record '%.300s'", path);
	return r < 0 ? r : 0;
}
