/* A ring of rates, and the thread that fills it; see timeline.h. */
#include "daemon/http/timeline.h"

#include <errno.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/text/json_writer.h"
#include "base/thread/periodic.h"
#include "fs/fs.h"
#include "status/activity.h"

constexpr int INTERVAL_MS = 1000;
constexpr int SAMPLES_MAX = 300;

struct sample {
	uint64_t time_ms;
	struct activity_rates rates;
};

struct timeline {
	struct periodic *sampler;
	struct fs *fs;            /* only the sampler uses it while it runs */
	struct activity previous; /* likewise */

	struct mutex lock;
	struct sample samples[SAMPLES_MAX]; /* sample n is at n % SAMPLES_MAX; under LOCK */
	uint64_t count;                     /* taken so far; under LOCK */
};

static uint64_t take_sample(void *arg)
{
	struct timeline *timeline = arg;
	struct activity now;

	fs_activity(timeline->fs, &now);
	const struct sample sample = {.time_ms = now.time_ms,
				      .rates = activity_rates(&timeline->previous, &now)};
	timeline->previous = now;
	mutex_lock(&timeline->lock);
	timeline->samples[timeline->count++ % SAMPLES_MAX] = sample;
	mutex_unlock(&timeline->lock);
	return INTERVAL_MS;
}

int timeline_new(struct timeline **ret)
{
	struct timeline *timeline = calloc(1, sizeof(*timeline));
	if (!timeline)
		return -ENOMEM;
	mutex_init(&timeline->lock, "daemon.timeline");
	*ret = timeline;
	return 0;
}

void timeline_free(struct timeline *timeline)
{
	if (!timeline)
		return;
	mutex_done(&timeline->lock);
	free(timeline);
}

int timeline_start(struct timeline *timeline, struct fs *fs)
{
	timeline->fs = fs;
	fs_activity(fs, &timeline->previous);
	return periodic_start("timeline", take_sample, timeline, INTERVAL_MS, &timeline->sampler);
}

void timeline_stop(struct timeline *timeline)
{
	if (timeline)
		periodic_stop(&timeline->sampler);
}

void timeline_as_json(struct timeline *timeline, struct json_writer *w)
{
	json_key(w, "timeline");
	json_open(w, JSON_ARRAY);
	mutex_lock(&timeline->lock);
	const uint64_t now_ms = clock_now_ms();
	const uint64_t first = timeline->count > SAMPLES_MAX ? timeline->count - SAMPLES_MAX : 0;
	for (uint64_t n = first; n < timeline->count; n++) {
		const struct sample *sample = &timeline->samples[n % SAMPLES_MAX];
		json_open(w, JSON_MAP);
		json_name_uint(w, "age_ms", now_ms - sample->time_ms);
		activity_rates_as_json(&sample->rates, w);
		json_close(w, JSON_MAP);
	}
	mutex_unlock(&timeline->lock);
	json_close(w, JSON_ARRAY);
}
