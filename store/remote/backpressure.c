/* Connects the engine's limit with the uploader's progress; see backpressure.h. */
#include "store/remote/backpressure.h"

#include <errno.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "cloud/evictor.h"
#include "engine/barrier.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "store/remote/private.h"

constexpr int POLL_MS = 10;
constexpr int STALL_MS = 30000;       /* with nothing to upload, and still no room */
constexpr int EPISODE_GAP_MS = 1000;  /* a wait after such a pause starts afresh */
constexpr int FOLLOWER_WAIT_MS = 500; /* an fsync may be waiting for this follower */
constexpr int WINDOW_STEP =
	256 << 10; /* bytes that are admitted between two checks of the window */
constexpr int WINDOW_STALL_MS = 10000; /* a full window that does not move counts as an outage */
constexpr int DIRTY_MS = 100; /* dirty pages may take this long to upload, beyond DIRTY_MIN */
constexpr int DIRTY_MIN = 1 << 20;

/* Pinned files and files in use take space that the backlog could have had. */
static uint64_t rate_for(struct engine *engine, const struct upload_pressure *upload)
{
	const uint64_t space = engine_backlog_max(engine), most = space / 4 * 3;
	const uint64_t retained = upload->retained + engine_retained(engine);

	return throttle_rate(upload->backlog, space - (retained < most ? retained : most));
}

/* Under the lock. All writers share one sample. */
static void sample(struct store_cloud *cloud, uint64_t now_ms)
{
	struct backpressure *b = &cloud->backpressure;
	struct uploader *uploader = atomic_load(&cloud->uploader);
	const uint64_t uploaded = b->upload.uploaded;

	if (now_ms < b->sampled_ms + POLL_MS)
		return;
	b->sampled_ms = now_ms;
	b->upload = uploader ? uploader_pressure(uploader) : (struct upload_pressure){};
	if (b->upload.activity == ACTIVITY_WORKING || b->upload.uploaded != uploaded)
		b->progress_ms = now_ms;
	/* During an outage, writers may use all the space that is left. */
	b->rate = !uploader || b->upload.activity == ACTIVITY_FAILING
			  ? THROTTLE_OPEN
			  : rate_for(cloud->engine, &b->upload);
}

/* Temporarily releases the lock. Returns whether the writer should go on waiting. */
static bool pause_writer(struct store_cloud *cloud, uint64_t pause_ms)
{
	mutex_unlock(&cloud->backpressure.lock);
	waiting_begin();
	clock_sleep_ms(pause_ms);
	const bool left = waiting_is_abandoned() || atomic_load(&cloud->stopping);
	mutex_lock(&cloud->backpressure.lock);
	return !left;
}

/* Under the lock. During an outage, neither the window nor its limit on dirty pages applies. */
static bool window_applies(const struct backpressure *b, uint64_t now_ms)
{
	return b->queue.works && now_ms < b->moved_ms + WINDOW_STALL_MS;
}

/* Under the lock. */
static bool window_admits(struct store_cloud *cloud, uint64_t now_ms)
{
	struct backpressure *b = &cloud->backpressure;
	struct uploader *uploader = atomic_load(&cloud->uploader);

	if (!uploader) {
		b->queue.works = false;
	} else if (b->admitted >= WINDOW_STEP || now_ms >= b->queue_ms + POLL_MS) {
		const struct upload_queue queue = uploader_queue(uploader);
		if (!b->queue.full || queue.delivered != b->queue.delivered)
			b->moved_ms = now_ms;
		b->queue = queue;
		b->queue_ms = now_ms;
		b->admitted = 0;
	}
	return !b->queue.full || !window_applies(b, now_ms);
}

/* Under the lock, which it releases to wait. */
static void throttle_to_window(struct store_cloud *cloud, uint64_t size)
{
	struct backpressure *b = &cloud->backpressure;
	const uint64_t began_ms = clock_now_ms();

	b->delayed++;
	for (uint64_t now_ms = began_ms; !window_admits(cloud, now_ms); now_ms = clock_now_ms()) {
		const uint64_t end_ms =
			began_ms + throttle_delay_ms(size, b->delayed, b->queue.rate);
		if (now_ms >= end_ms ||
		    !pause_writer(cloud, end_ms - now_ms < POLL_MS ? end_ms - now_ms : POLL_MS))
			break;
	}
	b->delayed--;
	b->admitted += size;
}

/* Under the lock, which it releases to wait. */
static void throttle_to_disk_max(struct store_cloud *cloud, uint64_t size)
{
	struct backpressure *b = &cloud->backpressure;

	const uint64_t ticket = throttle_ask(&b->throttle, size);
	for (;;) {
		const uint64_t now_ms = clock_now_ms();
		sample(cloud, now_ms);
		if (throttle_admits(&b->throttle, ticket, b->rate, now_ms))
			break;
		if (!pause_writer(cloud, POLL_MS)) {
			throttle_cancel(&b->throttle, size);
			break;
		}
	}
}

uint64_t backpressure_throttle(void *arg, uint64_t size)
{
	struct store_cloud *cloud = arg;
	struct backpressure *b = &cloud->backpressure;
	struct engine *engine = atomic_load(&cloud->engine);
	uint64_t dirty_max = UINT64_MAX;

	if (!engine)
		return dirty_max;
	mutex_lock(&b->lock);
	if (engine_disk_max(engine) > 0)
		throttle_to_disk_max(cloud, size);
	if (engine_barrier_block_size(engine) > 0) {
		throttle_to_window(cloud, size);
		if (window_applies(b, clock_now_ms()))
			dirty_max = DIRTY_MIN + b->queue.rate * DIRTY_MS / 1000;
	}
	mutex_unlock(&b->lock);
	return dirty_max;
}

/* Under the lock: asks for eviction, and returns whether a wait that BEGAN_MS may still succeed. */
static bool expects_room(struct store_cloud *cloud, uint64_t began_ms)
{
	struct backpressure *b = &cloud->backpressure;
	struct uploader *uploader = atomic_load(&cloud->uploader);
	struct evictor *evictor = atomic_load(&cloud->evictor);
	const uint64_t now_ms = clock_now_ms();

	if (atomic_load(&cloud->stopping) || (evictor && !evictor_wake(evictor)))
		return false;
	if (!uploader)
		return evictor && now_ms < began_ms + FOLLOWER_WAIT_MS;
	uploader_press(uploader);
	sample(cloud, now_ms);
	if (now_ms > b->waited_ms + EPISODE_GAP_MS)
		b->progress_ms = now_ms;
	b->waited_ms = now_ms;
	return b->upload.activity != ACTIVITY_FAILING && now_ms < b->progress_ms + STALL_MS;
}

int backpressure_await_room(void *arg)
{
	struct store_cloud *cloud = arg;
	struct engine *engine = atomic_load(&cloud->engine);
	const uint64_t began_ms = clock_now_ms();

	waiting_begin();
	do {
		mutex_lock(&cloud->backpressure.lock);
		const bool expected = engine && expects_room(cloud, began_ms);
		mutex_unlock(&cloud->backpressure.lock);
		if (!expected)
			return -ENOSPC;
		clock_sleep_ms(POLL_MS);
	} while (engine_disk_charged(engine) > engine_disk_max(engine) && !waiting_is_abandoned());
	return 0;
}
