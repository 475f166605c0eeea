/* The actions of `protofs cache`. Each runs in the worker that serves its ioctl. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "engine/retention.h"
#include "fs/cache/pin_list.h"
#include "fs/cache/retainer.h"
#include "fs/core/caller.h"
#include "fs/core/core.h"
#include "fs/posix/view_tree.h"
#include "status/cloud.h"
#include "tree/placement.h"

struct job {
	struct retainer *retainer;
	struct fs_request *request;
	struct cache_call *call;
	bool uploads; /* this mount does */
	bool logged;  /* all earlier writes are */
	uint64_t batch;
	struct reterr err;
};

/* ---- The report ---- */

static int count_bytes(void *arg, const struct located *located)
{
	struct job *job = arg;
	const struct fs_cloud *cloud = job->retainer->cloud;
	struct cache_report *report = &job->call->report;
	const struct segment_range *bytes = &located->bytes;
	const uint64_t size = bytes->to - bytes->from;

	if (job->call->action == CACHE_PIN)
		cloud->cache->verify(cloud->arg, &located->pages);
	if (located->local) {
		const uint64_t safe = cloud->safe_length(cloud->arg, &bytes->segment);
		report->local += size;
		report->pending += MIN(size, bytes->to - MIN(safe, bytes->to));
		struct engine_part part;
		if (engine_part_evictable(located->segment, located->part.start, &part) &&
		    part.used_ns <= INT64_MAX &&
		    (!report->used_ns || part.used_ns < report->used_ns))
			report->used_ns = part.used_ns;
	} else {
		const uint64_t cached = cloud->cache->held(cloud->arg, bytes);
		report->cached += cached;
		report->remote += size - cached;
	}
	return 0;
}

static bool metadata_is_uploaded(const struct retainer *retainer)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;

	while ((segment = engine_segment_next(retainer->engine, info.number))) {
		engine_segment_info(retainer->engine, segment, &info);
		/* A restored segment may be of any kind. */
		if ((info.class == ENGINE_CLASS_TREE_LOG || info.class == ENGINE_CLASS_TREE_RUN ||
		     info.class == ENGINE_CLASS_RESTORED) &&
		    retainer->cloud->safe_length(retainer->cloud->arg, &info.uuid) < info.length)
			return false;
	}
	return true;
}

static enum cache_uploaded judge_upload(const struct job *job)
{
	const bool data = job->logged && job->call->report.pending == 0;

	if (data && metadata_is_uploaded(job->retainer))
		return CACHE_UPLOADED_YES;
	if (!job->uploads)
		return CACHE_UPLOADED_UNKNOWN;
	return data ? CACHE_UPLOADED_DATA : CACHE_UPLOADED_NO;
}

static int make_report(struct job *job)
{
	struct retainer *retainer = job->retainer;
	struct cache_report *report = &job->call->report;
	struct retainer_walk walk = {
		.retainer = retainer, .request = job->request, .fn = count_bytes, .arg = job};

	const int r = retainer_walk_path(&walk, job->call->path);
	report->files = walk.files;
	report->uploaded = judge_upload(job);
	mutex_lock(&retainer->lock);
	const char *pin = pin_list_covering(&retainer->pins, job->call->path);
	if (pin)
		report->pinned = strcmp(pin, job->call->path) == 0 ? CACHE_PINNED_ITSELF
								   : CACHE_PINNED_ABOVE;
	mutex_unlock(&retainer->lock);
	return r;
}

/* ---- Pins. All require the lock ---- */

static int set_pinned(struct job *job, bool pinned)
{
	CLEANUP(footprint_done) struct footprint footprint = {};
	CLEANUP(buf_done) struct buf pins = {};
	struct retainer *retainer = job->retainer;

	int r = pin_list_edit(&retainer->pins, job->call->path, pinned, &pins);
	if (r == -EFBIG)
		return reterr_set(&job->err, r, "too many paths are pinned: pin their directories");
	if (r == 0 && pins.size == retainer->pins.size)
		return retainer_resurvey(retainer, job->request, pinned, &job->err);
	if (r == 0 && pinned)
		r = retainer_measure(retainer, &pins, job->request, &footprint, &job->err);
	if (r < 0)
		return r;
	r = pin_list_save(fs_options(retainer->fs)->store, &pins);
	if (r < 0)
		return reterr_set(&job->err, r, "cannot save the pins: %s", strerror(-r));
	retainer->list_lost = false;
	const struct buf old = retainer->pins;
	retainer->pins = pins;
	pins = old;
	return retainer_resurvey(retainer, job->request, pinned, &job->err);
}

static int refuse_pinned(struct job *job, const char *pin)
{
	return reterr_set(&job->err, -EBUSY, "'%.200s/%.200s' is pinned: unpin that first",
			  fs_options(job->retainer->fs)->mountpoint, pin);
}

static void next_pin(const struct buf *pins, char path[static CACHE_PATH_SIZE])
{
	const char *next = nullptr;

	for (const char *pin = nullptr; (pin = pin_list_next(pins, pin));)
		if (strcmp(pin, path) > 0 && (!next || strcmp(pin, next) < 0))
			next = pin;
	(void)snprintf(path, CACHE_PATH_SIZE, "%s", next ? next : "");
}

/* The share of an action that concerns the pins. */
static int apply_to_pins(struct job *job, bool exists)
{
	struct cache_call *call = job->call;
	const char *pin = pin_list_covering(&job->retainer->pins, call->path);
	const bool listed = pin && strcmp(pin, call->path) == 0;

	if (call->action == CACHE_LIST) {
		next_pin(&job->retainer->pins, call->path);
		return 0;
	}
	if (!exists && !listed)
		return -ENOENT;
	if (call->action == CACHE_STATUS)
		return 0;
	if (!job->retainer->thread)
		return reterr_set(&job->err, -EROFS,
				  "this mount's store is read-only, or only in memory");
	if (call->action == CACHE_PIN || (call->action == CACHE_UNPIN && listed))
		return set_pinned(job, call->action == CACHE_PIN);
	return pin ? refuse_pinned(job, pin) : 0;
}

/* ---- The ioctl ---- */

static int check_call(struct job *job)
{
	const struct fs_request *request = job->request;

	if (job->call->action > CACHE_SELECT || !memchr(job->call->path, 0, CACHE_PATH_SIZE) ||
	    (job->call->action != CACHE_LIST && !job->call->path[0]))
		return -EINVAL;
	const bool through_ctl = request->id == NODE_CTL && request->uid == CALLER_UNKNOWN;
	if (!through_ctl && !caller_is_owner(request))
		return reterr_set(&job->err, -EACCES, "only the mount's owner or root may do that");
	if (!through_ctl && request->id != NODE_TOP)
		return reterr_set(&job->err, -EXDEV,
				  "it is in a bind mount: use its path in the whole mount");
	if (!job->retainer)
		return reterr_set(&job->err, -ENOTSUP,
				  "the mount has no bucket, so all its data is local");
	return view_tree_check_readable(request->fs, &job->err);
}

static int run_job(struct job *job)
{
	struct retainer *retainer = job->retainer;
	struct cloud_status status;
	uint64_t inode = 0;

	retainer->cloud->status(retainer->cloud->arg, &status);
	job->uploads = status.state != CLOUD_READING && status.state != CLOUD_FOLLOWING;
	/* Pages that find no space stay dirty. An eviction or an unpin may be the remedy. */
	job->logged = view_tree_flush(retainer->fs) == 0;
	int r = tree_resolve(retainer_tree(retainer), job->call->path, &inode);
	if (r < 0 && r != -ENOENT && job->call->action != CACHE_UNPIN)
		return r;
	mutex_lock(&retainer->lock);
	r = apply_to_pins(job, r == 0);
	mutex_unlock(&retainer->lock);
	if (job->call->action == CACHE_SELECT)
		return r < 0 ? r : retainer_select(retainer, job->batch, inode);
	if (r == 0 && job->call->action == CACHE_EVICT && job->batch == 0) {
		job->batch = (uintptr_t)job; /* unique while it runs */
		r = retainer_select(retainer, job->batch, inode);
	}
	if (r == 0 && job->call->action == CACHE_EVICT)
		r = retainer_evict(retainer, job->request, job->batch, job->uploads, &job->err);
	return r < 0 || !job->call->path[0] ? r : make_report(job);
}

void retainer_serve(struct fs_request *request, struct cache_call *call)
{
	struct job job = {.retainer = fs_state(request->fs, FS_MODULE_CACHE),
			  .request = request,
			  .call = call,
			  .batch = call->batch};

	request_block_cancellable(request);
	call->report = (struct cache_report){};
	int r = check_call(&job);
	if (r == 0)
		r = run_job(&job);
	call->result = r;
	(void)snprintf(call->why, sizeof(call->why), "%.511s",
		       r < 0 && job.err.code == r ? job.err.text : "");
}
