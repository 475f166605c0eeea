/*
 * The objects that cover an evicted part outlive its segment: only committed data is uploaded, so
 * every later leader has the segment, and deletes its objects only after it has removed it.
 */
#include "cloud/evictor.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/lock.h"
#include "cloud/upload/evict_pass.h"

enum {
	PARTS_MAX = 256, /* candidates of one pass */
	PAUSE_MS = 100,  /* between passes, while the store changes */
	IDLE_MS = 1000,
	PAUSE_MAX_MS = 10000,
	STUCK_MS = 10000, /* until a lack of progress is reported */
};

struct evictor {
	struct segment_source *source;
	struct block_store *store;
	struct evictor_options options;
	pthread_t thread;
	atomic_bool failing; /* the remote failed in the last pass */
	atomic_bool stopping;

	struct mutex lock;
	pthread_cond_t wake;
	bool woken; /* under LOCK */

	/* The thread's own. */
	uint64_t disk_max; /* in the last pass */
	size_t resume;     /* see struct evict_pass */
	uint64_t used;     /* at the end of the last pass */
	uint64_t pause_ms; /* before the next one */
	uint64_t stuck_ms; /* since when it is stuck; 0: it is not; UINT64_MAX: reported */
	struct source_part parts[PARTS_MAX];
};

/* Reports once per episode in which the store is above its limit, or an error persists. */
static void note_stuck(struct evictor *evictor, bool stuck, const struct reterr *why)
{
	const uint64_t now_ms = clock_now_ms();
	struct reterr event;

	if (!stuck || evictor->stuck_ms == 0)
		evictor->stuck_ms = stuck ? now_ms : 0;
	if (!stuck || evictor->stuck_ms == UINT64_MAX || now_ms - evictor->stuck_ms < STUCK_MS)
		return;
	evictor->stuck_ms = UINT64_MAX;
	(void)reterr_set(&event, -ENOSPC,
			 "nothing can be evicted: segments use %" PRIu64
			 " bytes of disk, and disk_max allows %" PRIu64 ": %.300s",
			 evictor->used, evictor->disk_max,
			 why->code ? why->text
				   : "they hold metadata, or are not in the bucket yet; see "
				     "`protofs status` on the leader");
	if (evictor->options.report)
		evictor->options.report(evictor->options.report_arg, &event);
}

static void run_pass(struct evictor *evictor)
{
	struct segment_source *source = evictor->source;
	const struct evictor_options *options = &evictor->options;

	evictor->disk_max = source->ops->disk_max(source);
	if (evictor->disk_max == 0) {
		evictor->pause_ms = IDLE_MS;
		return;
	}
	struct evict_pass pass = {.source = source,
				  .store = evictor->store,
				  .block_size = options->block_size,
				  .threshold = evictor->disk_max - evictor->disk_max / 4,
				  .role = options->uploader ? EVICT_LEADER : EVICT_FOLLOWER,
				  .uploader = options->uploader,
				  .holds = uploader_holds,
				  .note_gaps = uploader_note_gaps,
				  .stopping = &evictor->stopping,
				  .resume = evictor->resume,
				  .used = source->ops->disk_used(source)};
	int r = 0;

	if (pass.used > pass.threshold)
		r = evict_pass_run(&pass, evictor->parts,
				   source->ops->parts(source, evictor->parts, PARTS_MAX));
	atomic_store(&evictor->failing, r < 0);
	const bool progress = r == 0 && pass.evicted > 0;
	/* Requests cost money, so a store that waits for the upload asks less and less often. */
	const uint64_t pause_max_ms = pass.requested ? PAUSE_MAX_MS : IDLE_MS;
	evictor->pause_ms = progress || (r == 0 && pass.used != evictor->used) ? PAUSE_MS
			    : 2 * evictor->pause_ms < pause_max_ms ? 2 * evictor->pause_ms
								   : pause_max_ms;
	evictor->used = pass.used;
	evictor->resume = pass.resume;
	if (r != -ECANCELED)
		note_stuck(evictor, !progress && (pass.why.code || pass.used > evictor->disk_max),
			   &pass.why);
}

/* ---- The thread ------------------------------------------------------------------------------ */

/* Waits until the next pass is due. False: the evictor is stopping. */
static bool pause_pass(struct evictor *evictor)
{
	const uint64_t began_ms = clock_now_ms();
	const uint64_t least_ms = atomic_load(&evictor->failing) ? IDLE_MS : PAUSE_MS;

	mutex_lock(&evictor->lock);
	while (!atomic_load(&evictor->stopping)) {
		const uint64_t pause_ms = evictor->woken ? least_ms : evictor->pause_ms;
		const uint64_t waited_ms = clock_now_ms() - began_ms;
		if (waited_ms >= pause_ms)
			break;
		const struct timespec until = cond_deadline(pause_ms - waited_ms);
		(void)cond_timedwait(&evictor->wake, &evictor->lock, &until);
	}
	evictor->woken = false;
	mutex_unlock(&evictor->lock);
	return !atomic_load(&evictor->stopping);
}

static void *run(void *arg)
{
	while (pause_pass(arg))
		run_pass(arg);
	return NULL;
}

bool evictor_wake(struct evictor *evictor)
{
	mutex_lock(&evictor->lock);
	evictor->woken = true;
	(void)pthread_cond_signal(&evictor->wake);
	mutex_unlock(&evictor->lock);
	return !atomic_load(&evictor->failing);
}

static void destroy(struct evictor *evictor)
{
	(void)pthread_cond_destroy(&evictor->wake);
	mutex_done(&evictor->lock);
	free(evictor);
}

int evictor_start(struct segment_source *source, struct block_store *store,
		  const struct evictor_options *options, struct evictor **ret)
{
	struct evictor *evictor = calloc(1, sizeof(*evictor));

	if (!evictor)
		return -ENOMEM;
	evictor->source = source;
	evictor->store = store;
	evictor->options = *options;
	evictor->pause_ms = PAUSE_MS;
	mutex_init(&evictor->lock, "cloud.evictor");
	cond_init_monotonic(&evictor->wake);
	const int r = -pthread_create(&evictor->thread, NULL, run, evictor);
	if (r < 0)
		destroy(evictor);
	else
		*ret = evictor;
	return r;
}

void evictor_free(struct evictor *evictor)
{
	if (!evictor)
		return;
	atomic_store(&evictor->stopping, true);
	(void)evictor_wake(evictor);
	(void)pthread_join(evictor->thread, NULL);
	destroy(evictor);
}
