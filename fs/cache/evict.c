/*
 * `protofs cache evict`. The disk holds whole parts, in which the named files lie among others:
 *
 *  1. End, seal and upload the segments of the named files.
 *  2. Walk all other files, to find the chunks that those need of these segments.
 *  3. Free the other chunks of the named files' blocks in the cache.
 *  4. For each part, copy the other files' chunks to the cache, and then evict the part.
 *
 * The bucket has all these bytes, so a crash or a concurrent rename costs at most a download.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/text/text_size.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "fs/cache/pin_list.h"
#include "fs/cache/retainer.h"
#include "status/cloud.h"
#include "tree/placement.h"

constexpr int SELECTED_MAX = 1 << 22;
constexpr int ABANDONED_MS = 24 * 3600 * 1000;

static const char busy[] = "they are still being written, collected or uploaded: try again later";

struct inodes {
	uint64_t *items;
	size_t count, capacity;
};

struct eviction {
	struct retainer *retainer;
	struct fs_request *request;
	struct reterr *err;
	struct inodes roots, pins; /* the named paths, and the pinned ones */
	struct inodes linked;      /* named files that have further names */
	struct footprint named, others;
	uint64_t room;        /* what may still be copied to the cache */
	uint64_t size, left;  /* bytes of the named files: all, and those still on the disk */
	const char *obstacle; /* why a part has stayed; nullptr: none has */
};

/* ---- The named files ---- */

static int inodes_add(struct inodes *set, uint64_t inode)
{
	return ARRAY_APPEND(set, items, inode);
}

static void inodes_sort(struct inodes *set)
{
	SORT(set->items, set->count, compare_u64);
}

static bool inodes_have(const struct inodes *sorted, uint64_t inode)
{
	return SEARCH(&inode, sorted->items, sorted->count, compare_u64);
}

int retainer_select(struct retainer *retainer, uint64_t batch, uint64_t inode)
{
	struct selection *all = &retainer->selection;

	mutex_lock(&retainer->lock);
	if (clock_now_ms() - all->changed_ms > ABANDONED_MS) /* by commands that were killed */
		all->count = 0;
	const int r = all->count == SELECTED_MAX
			      ? -E2BIG
			      : array_reserve(&all->items, &all->capacity, all->count + 1,
					      sizeof(*all->items));
	if (r == 0) {
		all->items[all->count++] = (struct selected){batch, inode};
		all->changed_ms = clock_now_ms();
	}
	mutex_unlock(&retainer->lock);
	return r;
}

static int take_batch(struct eviction *job, uint64_t batch)
{
	struct retainer *retainer = job->retainer;
	struct selection *all = &retainer->selection;
	size_t kept = 0;
	uint64_t inode;
	int r = 0;

	mutex_lock(&retainer->lock);
	for (size_t i = 0; i < all->count; i++) {
		if (all->items[i].batch != batch)
			all->items[kept++] = all->items[i];
		else if (r == 0)
			r = inodes_add(&job->roots, all->items[i].inode);
	}
	all->count = kept;
	for (const char *pin = nullptr;
	     r == 0 && job->roots.count > 0 && (pin = pin_list_next(&retainer->pins, pin));)
		if (tree_resolve(retainer_tree(retainer), pin, &inode) == 0)
			r = inodes_add(&job->pins, inode);
	mutex_unlock(&retainer->lock);
	inodes_sort(&job->roots);
	inodes_sort(&job->pins);
	return r;
}

static int skip_pinned(void *arg, const struct tree_attr *attr)
{
	struct eviction *job = arg;

	if (inodes_have(&job->pins, attr->inode))
		return TREE_WALK_SKIP;
	return S_ISREG(attr->mode) && attr->links > 1 ? inodes_add(&job->linked, attr->inode) : 0;
}

static int add_named(void *arg, const struct located *located)
{
	struct eviction *job = arg;
	const struct fs_cloud *cloud = job->retainer->cloud;
	const uint64_t size = located->bytes.to - located->bytes.from;

	job->size += size;
	job->left += located->local ? size : cloud->cache->held(cloud->arg, &located->bytes);
	return footprint_add(&job->named, located);
}

/* Sets NAMED, LINKED, SIZE and LEFT. */
static int measure_named(struct eviction *job)
{
	struct retainer_walk walk = {.retainer = job->retainer,
				     .request = job->request,
				     .filter = skip_pinned,
				     .fn = add_named,
				     .arg = job};
	int r = 0;

	footprint_done(&job->named);
	job->named =
		(struct footprint){.block_size = job->retainer->block_size, .size_max = UINT64_MAX};
	job->size = job->left = job->linked.count = 0;
	for (size_t i = 0; r == 0 && i < job->roots.count; i++)
		r = retainer_walk(&walk, job->roots.items[i]);
	footprint_sort(&job->named);
	inodes_sort(&job->linked);
	return r;
}

/* ---- The other files ---- */

static int skip_named(void *arg, const struct tree_attr *attr)
{
	const struct eviction *job = arg;

	return inodes_have(&job->roots, attr->inode) || inodes_have(&job->linked, attr->inode)
		       ? TREE_WALK_SKIP
		       : 0;
}

static int add_other(void *arg, const struct located *located)
{
	struct eviction *job = arg;

	return footprint_add(&job->others, located);
}

/* Step 2. Damage elsewhere does not stop the command. */
static int measure_others(struct eviction *job)
{
	struct retainer_walk walk = {.retainer = job->retainer,
				     .request = job->request,
				     .within = &job->named,
				     .filter = skip_named,
				     .fn = add_other,
				     .arg = job};

	footprint_done(&job->others);
	job->others =
		(struct footprint){.block_size = job->retainer->block_size, .size_max = UINT64_MAX};
	int r = retainer_walk(&walk, TREE_TOP);
	walk.filter = nullptr;
	for (size_t i = 0; (r == 0 || r == -EBADMSG) && i < job->pins.count; i++)
		r = retainer_walk(&walk, job->pins.items[i]);
	footprint_sort(&job->others);
	return r == -EBADMSG ? 0 : r;
}

/* The chunks that other files need of the block of CELL. */
static struct block_chunks kept_of(const struct eviction *job, const struct cell *cell)
{
	const struct footprint *others = &job->others;
	const size_t end =
		footprint_seek(others, cell->key.number, cell->position + others->block_size);
	struct block_chunks kept = {cell->needed.segment, cell->position, 0};

	for (size_t i = footprint_seek(others, cell->key.number, cell->position); i < end; i++)
		kept.chunks |= others->cells[i]->chunks;
	return kept;
}

/* ---- Parts ---- */

/* Step 1. */
static int seal_and_upload(struct eviction *job, bool uploads)
{
	struct retainer *retainer = job->retainer;
	const struct fs_cloud *cloud = retainer->cloud;
	const struct remote_caller caller = request_caller(job->request);
	bool pending = false;
	int r = 0;

	for (struct part_cells part = {}; r == 0 && footprint_next_part(&job->named, &part);) {
		const struct cell *head = part.head;
		if (!head->local)
			continue;
		if (!engine_evicts(retainer->engine))
			return reterr_set(
				job->err, -EPERM,
				"this mount keeps its data local: that changes with disk_max=auto, "
				"unless it is read-only");
		pending |= uploads && tree_leave_segment(retainer_tree(retainer), head->segment);
		pending |= !head->part.sealed ||
			   cloud->safe_length(cloud->arg, &head->needed.segment) < head->part.end;
		if (!head->part.sealed &&
		    engine_segment_find_stored(retainer->engine, &head->needed.segment))
			r = engine_seal(retainer->engine, head->segment, job->err);
	}
	if (r < 0 || !pending || !uploads)
		return r;
	r = tree_sync(retainer_tree(retainer), TREE_TOP, &caller, job->err);
	return r < 0 ? r : cloud->flush(cloud->arg, &caller, job->err);
}

static int survey(struct eviction *job)
{
	mutex_lock(&job->retainer->lock);
	const int r = retainer_resurvey(job->retainer, job->request, false, job->err);
	mutex_unlock(&job->retainer->lock);
	return r;
}

/* Copies what other files have in the part of HEAD. -ENOSPC: it would displace earlier copies. */
static int copy_others(struct eviction *job, const struct cell *head)
{
	struct cell *const *cells = job->others.cells;
	const size_t first = footprint_seek(&job->others, head->key.number, head->part.start);
	const size_t end = footprint_seek(&job->others, head->key.number, head->part.end);
	uint64_t size = 0;
	int r = 0;

	for (size_t i = first; i < end; i++)
		size += cells[i]->size;
	if (size > job->room)
		return -ENOSPC;
	job->room -= size;
	for (size_t i = first; r == 0 && i < end; i++)
		r = retainer_is_cancelled(job->retainer, job->request)
			    ? -ECANCELED
			    : retainer_cache(job->retainer, cells[i], job->err);
	for (size_t i = first; r == 0 && i < end; i++)
		r = retainer_has_cached(job->retainer, cells[i]) ? 0 : -ENOSPC;
	/* If some are pinned, the survey flushes their copies and releases the part. */
	return r == 0 && size > 0 ? survey(job) : r;
}

static bool frees_space(const struct eviction *job, const struct part_cells *part)
{
	const struct cell *head = part->head;

	for (size_t i = part->first; i < part->end; i++)
		if (job->named.cells[i]->chunks & ~kept_of(job, job->named.cells[i]).chunks)
			return true;
	return footprint_seek(&job->others, head->key.number, head->part.start) ==
	       footprint_seek(&job->others, head->key.number, head->part.end);
}

/* Step 4, for the part of HEAD. */
static int evict_part(struct eviction *job, const struct cell *head)
{
	const struct fs_cloud *cloud = job->retainer->cloud;
	struct engine_range now;
	struct engine_part part;

	if (retainer_is_cancelled(job->retainer, job->request))
		return -ECANCELED;
	int r = head->part.sealed ? copy_others(job, head) : 0;
	if (r == -ENOSPC) {
		job->obstacle =
			"the cache has no room for the files that are stored beside them: name those too, or give the store more space";
		return 0;
	}
	if (r == 0 && head->part.sealed &&
	    engine_part_evictable(head->segment, head->part.start, &part))
		r = cloud->cache->evict(cloud->arg, &part, job->err);
	if (engine_locate(head->segment, head->part.start, &now) < 0 ||
	    now.location == ENGINE_LOCAL)
		job->obstacle = busy;
	return r == -ENOENT ? 0 : r;
}

/* Shared chunks at the edges of a file are no failure. */
static int judge(struct eviction *job)
{
	char size[TEXT_SIZE_LENGTH];

	const int r = measure_named(job);
	if (r < 0 || job->left <= (job->obstacle ? 0 : job->size / 2))
		return r;
	return reterr_set(
		job->err, -EBUSY, "%s of the named files stay on this disk, because %s",
		text_size(job->left, size),
		job->obstacle
			? job->obstacle
			: "other files need the same chunks: name those too, or their directory");
}

static int evict(struct eviction *job, bool uploads)
{
	const struct fs_cloud *cloud = job->retainer->cloud;
	struct cloud_status status;

	int r = measure_named(job);
	if (r < 0)
		return r;
	const int uploaded = seal_and_upload(job, uploads); /* the cache is freed in any case */
	r = survey(job); /* a cached file may just have moved to a pinned path */
	if (r == 0)
		r = measure_named(job);
	if (r == 0)
		r = measure_others(job);
	for (size_t i = 0; r == 0 && i < job->named.count; i++) {
		const struct block_chunks kept = kept_of(job, job->named.cells[i]);
		cloud->cache->trim(cloud->arg, &kept);
	}
	cloud->status(cloud->arg, &status);
	job->room = status.cache_size_max;
	r = r < 0 ? r : uploaded;
	for (struct part_cells part = {}; r == 0 && footprint_next_part(&job->named, &part);)
		if (part.head->local && frees_space(job, &part))
			r = evict_part(job, part.head);
	return r < 0 ? r : judge(job);
}

int retainer_evict(struct retainer *retainer, struct fs_request *request, uint64_t batch,
		   bool uploads, struct reterr *err)
{
	struct eviction job = {.retainer = retainer, .request = request, .err = err};

	int r = take_batch(&job, batch);
	if (r == 0 && job.roots.count > 0)
		r = evict(&job, uploads);
	/* A background checkpoint or collection may have used the segments after step 1. */
	if (r == -EBUSY && job.obstacle == busy) {
		job.obstacle = nullptr;
		*err = (struct reterr){};
		r = evict(&job, uploads);
	}
	footprint_done(&job.named);
	footprint_done(&job.others);
	free(job.roots.items);
	free(job.pins.items);
	free(job.linked.items);
	return r;
}
