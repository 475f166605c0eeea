/*
 * Each pass downloads the inherited segments in turn, as far as the engine has room. The parts on the
 * disk are the only record of progress. Later passes retry, and replace parts that were damaged.
 */
#include "store/remote/downloader.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/thread/backoff.h"
#include "base/thread/periodic.h"
#include "cloud/read/download.h"
#include "engine/download.h"
#include "engine/locate.h"
#include "engine/pace.h"
#include "engine/resident.h"
#include "process/log.h"
#include "process/progress.h"
#include "status/cloud.h"
#include "store/config/settings.h"
#include "store/remote/private.h"

constexpr int IDLE_POLL_MS = 1000; /* a read that finds a bad table makes its part absent again */
constexpr int RETRY_FIRST_MS = 1000;
constexpr int RETRY_MAX_MS = 60 * 1000;
constexpr int RETRY_DAMAGE_MAX_MS = 3600 * 1000; /* each attempt pays for the corrupt objects */

struct downloader {
	struct remote_reader reader; /* for the engine */
	struct store_cloud *cloud;
	struct engine *engine;
	struct engine_download how;
	struct periodic *worker;           /* nullptr in downloader_run() */
	_Atomic enum cloud_download state; /* applies while the engine has a backlog */
	atomic_uint_least64_t downloaded;  /* bytes */

	/* The worker's. */
	uint64_t pause_ms;
	int logged; /* the error of the last pass */
};

static int read_paced(struct remote_reader *reader, const struct uuid *segment, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct downloader *downloader = (struct downloader *)reader;
	struct store_cloud *cloud = downloader->cloud;

	if (downloader->worker &&
	    !periodic_sleep(downloader->worker, engine_pace_ms(downloader->engine, size)))
		return -ECANCELED;
	const int r = cloud_download_read(cloud->blocks, segment, data, size, offset, ret, err);
	if (r == 0)
		atomic_store(&downloader->state, CLOUD_DOWNLOAD_RUNNING);
	corruption_note(&cloud->corruption, segment, offset, size, r, err);
	return store_cloud_classify_missing(cloud, segment, r, err);
}

static struct engine_segment *segment_after(struct engine *e, const struct engine_segment *segment)
{
	return engine_segment_next(e, segment ? engine_segment_number(segment) : 0);
}

static int download_segment(struct downloader *downloader, struct engine_segment *segment,
			    struct reterr *err)
{
	const struct uuid uuid = *engine_segment_uuid(segment);
	uint64_t left = engine_download_pending(segment, downloader->how.scope);
	int r = 0;

	while (r == 0 && left > 0) {
		const uint64_t before = left;
		uint64_t end;

		r = engine_download_part(segment, &downloader->how, &end, err);
		left = engine_download_pending(segment, downloader->how.scope);
		if (end == 0 || left >= before)
			break;
		cloud_download_release(downloader->cloud->blocks, &uuid, end);
		const uint64_t added = before - left;
		atomic_fetch_add(&downloader->downloaded, added);
		downloader->pause_ms = 0;
		if (!downloader->worker)
			progress_add(added);
	}
	return r == -ENOENT ? 0 : r;
}

/* Damage in the bucket stops only its own segment. */
static int download_all(struct downloader *downloader, struct reterr *err)
{
	struct engine_segment *segment = nullptr;
	int result = 0;

	cloud_download_set_running(downloader->cloud->blocks, true);
	while ((result == 0 || result == -EBADMSG) &&
	       (segment = segment_after(downloader->engine, segment))) {
		struct reterr why = {};
		const int r = download_segment(downloader, segment, &why);
		if (r < 0)
			result = reterr_set(err, r, "%s", why.code ? why.text : strerror(-r));
	}
	cloud_download_set_running(downloader->cloud->blocks, false);
	return result;
}

static enum cloud_download state_after(int r)
{
	if (r == 0)
		return CLOUD_DOWNLOAD_RUNNING;
	if (r == -ECANCELED || r == -EROFS)
		return CLOUD_DOWNLOAD_IDLE;
	return r == -ENOSPC ? CLOUD_DOWNLOAD_NO_ROOM : CLOUD_DOWNLOAD_RETRYING;
}

static uint64_t run_pass(void *arg)
{
	struct downloader *downloader = arg;
	struct reterr err = {};

	const bool idle = engine_download_backlog(downloader->engine) == 0;
	const int r = idle ? 0 : download_all(downloader, &err);
	atomic_store(&downloader->state, state_after(r));
	if (state_after(r) == CLOUD_DOWNLOAD_RETRYING && r != downloader->logged)
		log_warning("the download of data from the bucket has failed, and is retried: %s",
			    err.text);
	downloader->logged = r;
	if (idle) {
		downloader->pause_ms = 0;
		return IDLE_POLL_MS;
	}
	downloader->pause_ms = backoff_next(downloader->pause_ms, RETRY_FIRST_MS,
					    r == -EBADMSG ? RETRY_DAMAGE_MAX_MS : RETRY_MAX_MS);
	return downloader->pause_ms;
}

static void downloader_init(struct downloader *downloader, struct store_cloud *cloud,
			    enum engine_download_scope scope)
{
	static const struct remote_reader_ops ops = {.read = read_paced};

	downloader->reader.ops = &ops;
	downloader->cloud = cloud;
	downloader->engine = cloud->engine;
	downloader->how = (struct engine_download){.scope = scope, .from = &downloader->reader};
}

static uint64_t count_remote(struct engine *e)
{
	struct engine_segment *segment = nullptr;
	uint64_t bytes = 0;

	while ((segment = segment_after(e, segment)))
		bytes += engine_download_pending(segment, ENGINE_DOWNLOAD_ALL);
	return bytes;
}

int downloader_run(struct store_cloud *cloud, struct reterr *err)
{
	constexpr int PASSES_MAX = 3; /* a pass may find a bad table, which makes its part absent */
	struct downloader downloader = {};
	int r = 0;

	downloader_init(&downloader, cloud, ENGINE_DOWNLOAD_ALL);
	progress_begin("fetching", count_remote(cloud->engine));
	for (unsigned pass = 0; r == 0 && count_remote(cloud->engine) > 0; pass++)
		r = pass < PASSES_MAX
			    ? download_all(&downloader, err)
			    : reterr_set(
				      err, -EIO,
				      "the store has damaged parts: run `protofs fsck --repair`");
	progress_end();
	return r;
}

/* A member that evicts gets no old data when it joins either. */
static bool is_wanted(const struct store_cloud *cloud)
{
	struct engine_segment *segment = nullptr;

	if (cloud->options.settings->download == OPTION_NO ||
	    (cloud->options.member ? engine_evicts(cloud->engine) : !cloud->uploader))
		return false;
	while ((segment = segment_after(cloud->engine, segment)))
		if (!engine_is_own(segment))
			return true;
	return false;
}

int downloader_start(struct store_cloud *cloud, struct reterr *err)
{
	if (!is_wanted(cloud))
		return 0;
	struct downloader *downloader = calloc(1, sizeof(*downloader));
	if (!downloader)
		return reterr_set(err, -ENOMEM, "out of memory");
	downloader_init(downloader, cloud, ENGINE_DOWNLOAD_SPARE);
	atomic_store(&downloader->state, CLOUD_DOWNLOAD_RUNNING);
	const int r = periodic_start("downloader", run_pass, downloader, 0, &downloader->worker);
	cloud->downloader = downloader;
	return r < 0 ? reterr_set(err, r, "cannot start the download: %s", strerror(-r)) : 0;
}

void downloader_status(const struct downloader *downloader, struct cloud_status *ret)
{
	if (!downloader)
		return;
	ret->download_pending = engine_download_backlog(downloader->engine);
	ret->download = ret->download_pending > 0 ? atomic_load(&downloader->state)
						  : CLOUD_DOWNLOAD_IDLE;
	ret->downloaded = atomic_load(&downloader->downloaded);
}

void downloader_cancel(struct downloader *downloader)
{
	if (downloader)
		periodic_cancel(downloader->worker);
}

void downloader_free(struct downloader *downloader)
{
	if (downloader)
		periodic_stop(&downloader->worker);
	free(downloader);
}
