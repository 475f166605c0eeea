/*
 * Lineages decide where they can. An old backup may have none, and a copy of wal/ never has,
 * so the contents are a second proof of identity: the UUID of the file tree, or the bytes of a segment.
 */
#include "admin/backup/backup_lineage.h"

#include <string.h>

#include "admin/target/segments.h"
#include "base/fd.h"
#include "codec/atom_pointers.h"
#include "engine/history.h"
#include "engine/part/frame.h"
#include "tree/lsm/log_header.h"

constexpr int HEAD_SIZE = ENGINE_FRAME_HEADER_SIZE + LOG_HEADER_SIZE_MAX;
constexpr int COMPARE_SIZE = 32 << 10;

int backup_origin_of(struct target *target, struct backup_origin *ret, struct reterr *err)
{
	struct target_identity identity = {};

	const int r = target_identify(target, &identity, err);
	*ret = (struct backup_origin){.store = identity.store, .lineage = identity.lineage};
	if (ret->lineage.count == 0)
		lineage_advance(&ret->lineage, &ret->store, LINEAGE_OPEN);
	lineage_name(&ret->lineage);
	return r;
}

/* ---- Identity ------------------------------------------------------------------------------- */

static bool is_same_store(const struct backup_dir *dir, const struct backup_origin *origin)
{
	return dir->has_store && uuid_equal(&dir->store, &origin->store);
}

/* Sets RET if HEAD, the start of a segment, has a log header. */
static void take_tree(struct slice head, struct uuid *ret)
{
	struct log_header header;
	struct slice payload;
	uint64_t size;
	uint8_t format;

	if (frame_header_take(&head, &size, &format) == 0 && format == FORMAT_LOG_HEADER &&
	    size <= head.size && slice_take(&head, (size_t)size, &payload) == 0 &&
	    log_header_parse(payload, &header) == 0)
		*ret = header.tree;
}

/* The log is among the newest of the sorted SEGMENTS. Without a tree, RET stays zero. */
static int find_tree(struct target *target, const struct segments *segments, struct uuid *ret,
		     struct reterr *err)
{
	for (size_t i = segments->count; i-- > 0 && uuid_is_zero(ret);) {
		const struct target_segment *segment = &segments->items[i];
		uint8_t head[HEAD_SIZE];
		size_t size = 0;
		if (!uuid_is_ordered(&segment->uuid) || segment->length == 0)
			continue;
		const int r = target->ops->read(target, &segment->uuid, head, sizeof(head), 0,
						false, &size, err);
		if (r < 0 && r != -ENOENT)
			return r;
		take_tree((struct slice){head, size}, ret);
	}
	return 0;
}

struct comparison {
	const struct backup_dir *dir;
	struct target *target;
	const struct segments *segments; /* of the store */
	struct uuid tree;                /* likewise */
	struct reterr *err;
	bool has_data, related;
};

/* Clients choose the UUIDs in space/, so the store must also have all the bytes of the backup's copy. */
static int compare_bytes(void *arg, const struct uuid *segment, uint64_t size)
{
	struct comparison *c = arg;
	const struct target_segment *found = segments_find(c->segments, segment);
	uint8_t copied[COMPARE_SIZE], stored[COMPARE_SIZE];

	c->has_data |= size > 0;
	if (c->related || size == 0 || !found || found->length < size)
		return 0;
	CLEANUP(fd_close) int fd = backup_dir_open_segment(c->dir, segment, false, c->err);
	if (fd < 0)
		return fd;
	for (uint64_t at = 0; at < size; at += COMPARE_SIZE) {
		size_t wanted = 0, got = 0;
		int r = fd_read_at(fd, copied, sizeof(copied), at, &wanted);
		if (r < 0)
			return reterr_set(c->err, r, "cannot read its segments: %s", strerror(-r));
		r = c->target->ops->read(c->target, segment, stored, wanted, at, false, &got,
					 c->err);
		if (r < 0 || got != wanted || memcmp(copied, stored, got) != 0)
			return r == -ENOENT ? 0 : r;
	}
	c->related = true;
	return 0;
}

static int compare_tree(void *arg, const struct uuid *segment, uint64_t size)
{
	struct comparison *c = arg;
	struct uuid tree = {{}};
	uint8_t head[HEAD_SIZE];
	size_t got = 0;

	if (c->related || size == 0 || !uuid_is_ordered(segment))
		return 0;
	CLEANUP(fd_close) int fd = backup_dir_open_segment(c->dir, segment, false, c->err);
	if (fd < 0)
		return fd;
	const int r = fd_read_at(fd, head, sizeof(head), 0, &got);
	if (r < 0)
		return reterr_set(c->err, r, "cannot read its segments: %s", strerror(-r));
	take_tree((struct slice){head, got}, &tree);
	c->related = uuid_equal(&tree, &c->tree);
	return 0;
}

int backup_check_related(const struct backup_dir *dir, struct target *target,
			 const struct backup_origin *origin, struct reterr *err)
{
	CLEANUP(segments_done) struct segments segments = {};
	struct comparison c = {.dir = dir, .target = target, .segments = &segments, .err = err};

	/* A manual copy names no owner, and counts as a fork. */
	if (!dir->made || is_same_store(dir, origin) ||
	    lineage_is_related(&dir->lineage, &origin->lineage))
		return 0;
	int r = segments_list(target, &segments, err);
	if (r < 0)
		return r;
	segments_sort(&segments);
	r = find_tree(target, &segments, &c.tree, err);
	if (r == 0 && !uuid_is_zero(&c.tree))
		r = backup_dir_list(dir, compare_tree, &c, err);
	if (r == 0)
		r = backup_dir_list(dir, compare_bytes, &c, err);
	if (r < 0 || c.related || !c.has_data)
		return r;
	return reterr_set(err, -EEXIST,
			  "it is the backup of another filesystem: choose another directory. If "
			  "that filesystem is lost, `protofs restore` brings it back from here");
}

/* ---- Descent -------------------------------------------------------------------------------- */

static uint64_t digest_of(const struct point_file *point)
{
	const struct engine_pointer *root = &point->root.pointer;
	uint64_t digest = point->root.seq ? lineage_digest_term(&root->segment, root->offset) : 0;

	for (size_t i = 0; i < point->count; i++)
		digest += lineage_digest_term(&point->segments[i].uuid, point->segments[i].length);
	return digest;
}

void backup_confirm(struct target *target, const struct point_file *point, struct lineage *lineage)
{
	struct lineage_writer *cluster = &lineage->writers[lineage->count - 1];
	uint64_t term = 0;

	if (lineage->term == 0 || (target_confirm(target, &term) == 0 && term == lineage->term))
		return;
	cluster->until_ns = 0;
	cluster->digest = digest_of(point);
}

/* Whether DIR has an unconfirmed point of a member, and there may have been an election since. */
static bool may_be_undone(const struct backup_dir *dir, const struct backup_origin *origin)
{
	const struct lineage *old = &dir->lineage;

	return old->term > 0 && old->count > 0 && old->writers[old->count - 1].until_ns == 0 &&
	       (old->term == LINEAGE_UNSYNCED || old->term != origin->lineage.term);
}

bool backup_is_succeeded(const struct backup_dir *dir, const struct backup_origin *origin)
{
	static const struct lineage unknown;
	bool bookmarked = origin->bookmark == dir->bookmark;

	if (is_same_store(dir, origin))
		return bookmarked && !may_be_undone(dir, origin);
	for (size_t i = 0; i < LINEAGE_BOOKMARKS_MAX; i++)
		bookmarked |= origin->lineage.bookmarks[i] == dir->bookmark;
	/* A time alone proves nothing: an outdated copy of the store reaches later times too. */
	const bool same_history = bookmarked || dir->lineage.term > 0;
	return lineage_includes(&origin->lineage, same_history ? &dir->lineage : &unknown,
				digest_of(&dir->point));
}

/* The digest of the state that ORIGIN's writer handed on to a later writer of DIR, or 0. */
static uint64_t handed_on(const struct backup_dir *dir, const struct backup_origin *origin)
{
	for (size_t i = 0; i + 1 < dir->lineage.count; i++)
		if (lineage_ends_with(&origin->lineage, &dir->lineage.writers[i].id))
			return dir->lineage.writers[i].digest;
	return 0;
}

/* The newest writer is neither the store nor its cluster, so the store has no changes of its own. */
static bool is_replica(const struct lineage *lineage)
{
	return lineage->count > 0 && lineage->writers[lineage->count - 1].until_ns != LINEAGE_OPEN;
}

int backup_check_current(const struct backup_dir *dir, struct target *target,
			 const struct backup_origin *origin, struct reterr *err)
{
	CLEANUP(point_file_done) struct point_file point = {};
	const uint64_t digest = handed_on(dir, origin);
	const bool deposed = lineage_is_deposed(&origin->lineage, &dir->lineage);
	/* The operator chose to continue with a store that has refilled the bucket, or taken it back. */
	const bool chosen = origin->lineage.filled_ns == dir->lineage.filled_ns
				    ? origin->lineage.claimed_ns > dir->lineage.claimed_ns
				    : origin->lineage.filled_ns > dir->lineage.filled_ns;

	if ((digest == 0 && !deposed) || chosen || backup_is_succeeded(dir, origin))
		return 0;
	const int r = target->ops->point(target, &point, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	const bool unchanged = digest_of(&point) == digest;
	if (unchanged ? digest == digest_of(&dir->point) : !deposed)
		return 0;
	if (is_replica(&origin->lineage))
		return reterr_set(
			err, -ESTALE,
			"the backup is newer than this store, and is left unchanged: this clone is "
			"out of date. Let it catch up (mount it with -o follow), or choose another directory");
	return reterr_set(
		err, -ESTALE,
		"the backup is newer than this store, and is left unchanged: another store has continued the filesystem. %s",
		unchanged
			? "Back up that store, or choose another directory for this one"
			: "This store may have changes that were never uploaded: back it up to another directory before you delete it");
}

static struct uuid newest_of_tree(const struct point_file *point)
{
	struct uuid newest = {{}};

	for (size_t i = 0; i < point->count; i++) {
		const struct uuid *uuid = &point->segments[i].uuid;
		if (uuid_is_ordered(uuid) && memcmp(uuid, &newest, sizeof(newest)) > 0)
			newest = *uuid;
	}
	return newest;
}

/* The members of a cluster are one writer, so their lineage does not show that one of them lags. */
static bool lags(const struct backup_dir *dir, const struct backup_origin *origin,
		 const struct point_file *point)
{
	const struct lineage *lineage = &origin->lineage;

	if (is_same_store(dir, origin) ||
	    !lineage_ends_with(&dir->lineage, &lineage->writers[lineage->count - 1].id))
		return false;
	if (!is_replica(lineage) &&
	    (lineage->term == LINEAGE_UNSYNCED || lineage->term < dir->lineage.term))
		return true;
	const struct uuid old = newest_of_tree(&dir->point), new = newest_of_tree(point);
	return point->root.seq < dir->point.root.seq || memcmp(&new, &old, sizeof(new)) < 0;
}

/* Returns 1 if POINT lacks a segment of DIR, else 0. */
static int drops_segment(const struct backup_dir *dir, const struct point_file *point,
			 struct reterr *err)
{
	uint64_t count = 0, kept = 0;

	const int r = backup_dir_list(dir, backup_dir_count, &count, err);
	for (size_t i = 0; i < point->count; i++)
		kept += backup_dir_lists(dir, &point->segments[i].uuid);
	return r < 0 ? r : kept < count;
}

/* Whether POINT has a gap where DIR has a root. Those that were pruned or moved into a batch are no gap. */
static bool drops_root(const struct backup_dir *dir, const struct point_file *point)
{
	struct slice olds = buf_slice(&dir->point.details.history.records),
		     news = buf_slice(&point->details.history.records);
	uint64_t from = point->details.history.first;
	struct root_entry old, new = {};

	if (from == 0) /* it records no history */
		return false;
	for (size_t i = 0; i < point->count; i++)
		root_batch_raise_end(&point->segments[i].uuid, point->segments[i].length,
				     point->root.seq, &from);
	for (bool more = true; more;) {
		more = root_entry_take(&olds, &old);
		const uint64_t seq = more ? old.seq : dir->point.root.seq;
		while (new.seq < seq && root_entry_take(&news, &new))
			continue;
		if (seq >= from && seq < point->root.seq && seq != new.seq)
			return true;
	}
	return false;
}

int backup_is_forked(const struct backup_dir *dir, const struct backup_origin *origin,
		     const struct point_file *point, struct reterr *err)
{
	const struct root_entry newest = entry_of_root(&point->root);
	struct engine_root old;

	if (drops_root(dir, point))
		return 1;
	const bool succeeds = backup_is_succeeded(dir, origin) && !lags(dir, origin, point);
	/* A store that has lost roots succeeds its backup in all else. */
	if (succeeds && newest.seq > 0 &&
	    root_history_continues(&point->details.history, &newest, dir->point.root.seq,
				   dir->point.root.time_ns))
		return 0;
	/* A former leader keeps the end of its log, although the new leader's tree ignores it. */
	if (!succeeds && may_be_undone(dir, origin) && digest_of(point) != digest_of(&dir->point))
		return 1;
	const int r = backup_dir_read_root(dir, &old, nullptr);
	if (r != -ENOENT && (r < 0 || !pointer_equal(&old.pointer, &point->root.pointer)))
		return 1;
	return succeeds ? 0 : drops_segment(dir, point, err);
}
