/*
 * The objects that cover an evicted part outlive its segment: only committed data is uploaded, so
 * every later leader has the segment, and deletes its objects only after it has removed it.
 */
#include "cloud/evictor.h"

#include <errno.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/thread/periodic.h"
#include "cloud/upload/plan/eviction.h"

constexpr int FIRST_PASS_MS = 100;

struct evictor {
	struct evictor_options options;
	struct periodic *worker;
	atomic_bool failing; /* the remote failed in the last pass */
	atomic_bool stopping;
	struct upload_eviction eviction; /* the worker's */
};

static uint64_t ms_until(uint64_t at_ms)
{
	return size_minus(at_ms, clock_now_ms());
}

static uint64_t run_steps(void *arg)
{
	struct evictor *evictor = arg;
	struct upload_eviction *eviction = &evictor->eviction;
	struct reterr event;

	upload_eviction_list(eviction);
	upload_eviction_listed(eviction, nullptr, false, clock_now_ms());
	if (eviction->state == EVICTION_EVICT) {
		upload_eviction_evict(eviction);
		if (upload_eviction_done(eviction, clock_now_ms(), &event) &&
		    evictor->options.report)
			evictor->options.report(evictor->options.report_arg, &event);
	}
	atomic_store(&evictor->failing, eviction->error < 0);
	(void)periodic_sleep(evictor->worker, ms_until(eviction->soonest_ms));
	return ms_until(eviction->after_ms);
}

bool evictor_wake(struct evictor *evictor)
{
	periodic_wake(evictor->worker);
	return !atomic_load(&evictor->failing);
}

static struct evict_pass pass_of(struct segment_source *source, struct block_store *store,
				 const struct evictor_options *options, const atomic_bool *stopping)
{
	return (struct evict_pass){.source = source,
				   .store = store,
				   .block_size = options->block_size,
				   .role = options->uploader ? EVICT_LEADER : EVICT_FOLLOWER,
				   .uploader = options->uploader,
				   .holds = uploader_holds,
				   .note_gaps = uploader_note_gaps,
				   .stopping = stopping};
}

int evictor_evict(struct segment_source *source, struct block_store *store,
		  const struct evictor_options *options, struct source_part *part,
		  struct reterr *err)
{
	const atomic_bool never = false;
	struct evict_pass pass = pass_of(source, store, options, &never);

	const int r = evict_pass_run(&pass, part, 1);
	return pass.why.code ? reterr_set(err, pass.why.code, "%s", pass.why.text) : r;
}

int evictor_start(struct segment_source *source, struct block_store *store,
		  const struct evictor_options *options, struct evictor **ret)
{
	struct evictor *evictor = calloc(1, sizeof(*evictor));

	if (!evictor)
		return -ENOMEM;
	evictor->options = *options;
	evictor->eviction.disk_max = UPLOAD_DISK_MAX_AUTO;
	evictor->eviction.pass = pass_of(source, store, options, &evictor->stopping);
	const int r =
		periodic_start("evictor", run_steps, evictor, FIRST_PASS_MS, &evictor->worker);
	if (r < 0)
		free(evictor);
	else
		*ret = evictor;
	return r;
}

void evictor_free(struct evictor *evictor)
{
	if (!evictor)
		return;
	atomic_store(&evictor->stopping, true);
	periodic_stop(&evictor->worker);
	free(evictor);
}
