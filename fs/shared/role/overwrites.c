/* Keeps a writeback from undoing the writes of other members; see overwrites.h. */
#include "fs/shared/role/overwrites.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/thread/waiting.h"
#include "fs/update/submit.h"
#include "tree/log/receipt.h"
#include "tree/update/locks.h"

constexpr size_t WRITES_MAX = 4096;
constexpr size_t TURNS = 251;

struct overwrite {
	uint64_t inode, position;
	uint64_t first, end;
	uint32_t node;
};

struct overwrites {
	struct mutex turns[TURNS]; /* by inode; held across a change of contents */

	struct mutex lock; /* protects the rest; a leaf */
	uint64_t count;
	uint64_t newest[TURNS], forgotten[TURNS]; /* the highest positions, by inode */
	struct overwrite writes[WRITES_MAX];
};

int overwrites_new(struct overwrites **ret)
{
	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	mutex_init(&(*ret)->lock, "fs.overwrites");
	for (size_t i = 0; i < TURNS; i++)
		mutex_init(&(*ret)->turns[i], "fs.overwrites.turn");
	return 0;
}

void overwrites_free(struct overwrites *overwrites)
{
	if (!overwrites)
		return;
	mutex_done(&overwrites->lock);
	for (size_t i = 0; i < TURNS; i++)
		mutex_done(&overwrites->turns[i]);
	free(overwrites);
}

/* ---- Remembering ----------------------------------------------------------------------------- */

static bool changes_contents(const struct update *update)
{
	const enum update_kind kind = update->kind;

	return kind == UPDATE_WRITE || kind == UPDATE_APPEND || kind == UPDATE_ALLOCATE ||
	       kind == UPDATE_COPY || (kind == UPDATE_SET && update->flags & TREE_SET_SIZE);
}

/* A member that maps a file for writing has its token, or a lock. */
static bool is_locked_by_others(struct tree *tree, const struct update *update)
{
	CLEANUP(lock_set_done) struct lock_set held = {};

	const int r = tree_locks_of(tree, update->inode, &held);
	(void)lock_set_drop_owner(&held, update->registration);
	return r < 0 || held.count > 0;
}

static struct overwrite range_of(const struct update_run *run)
{
	const struct update *update = run->update;
	struct tree_attr attr = {};
	uint64_t first = update->offset, size = update->data.size;

	if (update->kind == UPDATE_SET)
		return (struct overwrite){.first = update->attr.size, .end = UINT64_MAX};
	if (update->kind == UPDATE_APPEND)
		first = tree_attr(run->tree, update->inode, &attr) < 0 ? 0 : attr.size - size;
	else if (update->kind == UPDATE_COPY)
		size = run->result.count;
	else if (update->kind == UPDATE_ALLOCATE && update->flags & ~(uint32_t)FALLOC_FL_KEEP_SIZE)
		size = update->size;
	return (struct overwrite){.first = first, .end = first + size};
}

static void remember(struct overwrites *overwrites, const struct update_run *run)
{
	struct overwrite write = range_of(run);

	write.inode = run->update->inode;
	write.position = run->receipt->position;
	write.node = registration_node(run->update->registration);
	mutex_lock(&overwrites->lock);
	struct overwrite *slot = &overwrites->writes[overwrites->count++ % WRITES_MAX];
	if (slot->inode != 0)
		overwrites->forgotten[slot->inode % TURNS] = slot->position;
	*slot = write;
	overwrites->newest[write.inode % TURNS] = write.position;
	mutex_unlock(&overwrites->lock);
}

/* ---- Merging --------------------------------------------------------------------------------- */

struct ranges {
	struct overwrite *of;
	size_t count, capacity;
};

static void ranges_done(struct ranges *ranges)
{
	free(ranges->of);
}

/* The writes of other members that the pages of UPDATE lack. -ESTALE: some may be forgotten. */
[[nodiscard]] static int find_missed(struct overwrites *overwrites, const struct update *update,
				     struct ranges *ret)
{
	const uint64_t known = update->other, end = update->offset + update->data.size;

	mutex_lock(&overwrites->lock);
	int r = overwrites->forgotten[update->inode % TURNS] > known ? -ESTALE : 0;
	const size_t count = overwrites->newest[update->inode % TURNS] > known ? WRITES_MAX : 0;
	for (size_t i = 0; r == 0 && i < count; i++) {
		const struct overwrite *write = &overwrites->writes[i];
		if (write->inode == update->inode && write->position > known &&
		    write->node != registration_node(update->registration) && write->first < end &&
		    write->end > update->offset)
			r = ARRAY_APPEND(ret, of, *write);
	}
	mutex_unlock(&overwrites->lock);
	return r;
}

/* Gives UPDATE the data MERGED, which has the present bytes in those ranges, if there are any. */
[[nodiscard]] static int merge(struct fs *fs, struct tree *tree, struct update *update,
			       struct buf *merged, struct reterr *err)
{
	CLEANUP(ranges_done) struct ranges missed = {};
	struct tree_attr attr;
	size_t count;

	int r = find_missed(fs->overwrites, update, &missed);
	if (r == -ESTALE)
		return reterr_set(err, -EIO,
				  "a mapped page was not stored, since it could undo the writes "
				  "of other members: let these programs take turns under a lock");
	if (r < 0 || missed.count == 0)
		return r;
	r = tree_attr(tree, update->inode, &attr);
	if (r < 0)
		return r;
	const uint64_t first = update->offset;
	const uint64_t end = max_u64(first, min_u64(attr.size, first + update->data.size));
	r = buf_append(merged, update->data.data, end - first);
	for (size_t i = 0; r == 0 && i < missed.count; i++) {
		const uint64_t from = max_u64(first, missed.of[i].first);
		const uint64_t to = min_u64(end, missed.of[i].end);
		if (from < to)
			r = tree_read(tree, update->inode, merged->data + (from - first), to - from,
				      from, &count);
	}
	update->data = buf_slice(merged);
	return r;
}

int overwrites_apply(struct fs *fs, struct update_run *run, const struct remote_caller *caller,
		     struct reterr *err)
{
	CLEANUP(buf_done) struct buf merged = {.max = UPDATE_DATA_MAX};
	const struct update *sent = run->update;
	struct update update = *sent;

	if (!fs->overwrites || !changes_contents(sent))
		return update_apply(fs, run, caller, err);
	struct mutex *turn = &fs->overwrites->turns[update.inode % TURNS];
	const bool is_writeback = update.kind == UPDATE_WRITE && update.other != 0;

	waiting_lock(turn);
	run->update = &update;
	int r = is_writeback ? merge(fs, run->tree, &update, &merged, err) : 0;
	if (r == 0 && (!is_writeback || update.data.size > 0))
		r = update_apply(fs, run, caller, err);
	if (run->receipt->position != 0 && is_locked_by_others(run->tree, &update))
		remember(fs->overwrites, run);
	run->update = sent;
	mutex_unlock(turn);
	return r;
}
