/*
 * flock(2) on a record. The lock is on the name, so it outlasts the versions. Its holder starts from the
 * present version, and publishes before it lets go. Otherwise "open, lock, read, write" would lose changes.
 */
#include <errno.h>
#include <sys/file.h>

#include "fs/atoms/record.h"
#include "fs/core/cluster/flock.h"
#include "fs/posix/tree_node.h"
#include "tree/hidden.h"

bool record_is_named(const struct fs_request *request)
{
	const struct view *view = request->node ? request->node->view : nullptr;

	return view == &view_draft ||
	       (view == &view_record && !record_of(request->node)->read_only);
}

void record_await_writers(struct fs_request *request)
{
	const uint64_t name_hash = record_of(request->node)->name_hash;

	if (name_hash != 0)
		drafters_await(&in_of(request->fs)->drafters, request, name_hash);
}

struct search {
	struct record *record;
	uint64_t directory;
};

static bool match(void *arg, const char *leaf, uint64_t inode, uint32_t, uint64_t)
{
	const struct search *search = arg;
	char key[NAME_KEY_SIZE];

	if (inode != inode_of(search->record->link.id))
		return true;
	search->record->directory = search->directory;
	search->record->name_hash = drafters_hash(name_key(search->directory, leaf, key));
	return false;
}

/* The kernel has found the record in a listing, and no lookup has named it since. */
[[nodiscard]] static int find_name(struct fs_request *request, struct record *record)
{
	struct search search = {record, TREE_NAMES};
	int r = 0;

	while (r == 0 && search.directory && record->name_hash == 0) {
		request_wait(request);
		r = nested_list(tree_of(request), search.directory, 0, match, &search);
		if (r == 0)
			r = nested_next(tree_of(request), search.directory, &search.directory);
	}
	return r;
}

int record_flock(struct fs_request *request, uint64_t owner, int op)
{
	struct record *record = record_of(request->node);
	int published = 0;

	int r = find_name(request, record);
	if (r < 0)
		return r;
	const uint64_t name_hash = record->name_hash;
	const struct flock_key key = {name_hash ? node_of_tree(record->directory) : request->id,
				      name_hash};
	if (op & LOCK_UN) {
		published = draft_unlocks(request);
		record_await_writers(request);
	}
	if (published == -ECANCELED)
		return published;
	r = flock_apply(request, key, owner, op);
	if (r < 0 || op & LOCK_UN)
		return r < 0 ? r : published;
	r = draft_locked(request);
	if (r < 0 && !request->progress.is_resumable)
		flock_release(request->fs, owner);
	return r;
}
