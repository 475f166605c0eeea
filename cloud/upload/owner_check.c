/* See owner_check.h. */
#include "cloud/upload/owner_check.h"

#include <errno.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "base/thread/waiting.h"
#include "cloud/upload/uploader.h"

constexpr uint64_t PAUSE_MS = 10000; /* between two changes */
constexpr uint64_t WAIT_MS = 2000;
constexpr uint64_t EVERY_MS = 60000;
constexpr uint64_t TICK_MS = 5000; /* the delay of the check after a suspend */

/* Unlike the monotonic clock, the wall clock counts a suspend. If it jumps, that costs one request. */
static uint64_t wall_ms(void)
{
	return clock_wall_ns() / 1000000;
}

static uint64_t distance(uint64_t a, uint64_t b)
{
	return a > b ? a - b : b - a;
}

/* Under the lock. The changes that arrive during one check share its deadline. */
static void request(struct uploader *u)
{
	if (!u->owner.is_due)
		u->owner.until_ms = uploader_now_ms(u) + WAIT_MS;
	u->owner.is_due = true;
}

/* Under the lock. */
static bool may_ask(const struct uploader *u)
{
	return !u->stopping && !u->held && !u->plan.backoff.suspended && !u->fence_reported;
}

/* Under the lock, which it releases for the request. An object that cannot be decoded counts too. */
static bool has_successor(struct uploader *u)
{
	const uint64_t n = u->plan.chain.n;
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	if (n == 0 || !may_ask(u))
		return false;
	mutex_unlock(&u->lock);
	const int r =
		block_store_head(u->io.store, block_key_of_manifest(n + 1, key), &head, nullptr);
	mutex_lock(&u->lock);
	return (r == 0 || r == -EKEYREJECTED || r == -EBADMSG) && u->plan.chain.n == n;
}

/* Under the lock. */
static void check(struct uploader *u)
{
	request(u);
	if (has_successor(u)) {
		upload_plan_reverify(&u->plan);
		upload_retry_now(&u->plan.backoff, uploader_now_ms(u));
		(void)pthread_cond_signal(&u->planner_work);
		while (may_ask(u) && uploader_now_ms(u) < u->owner.until_ms &&
		       (u->plan.look || u->plan.backoff.state == UPLOADER_FENCED))
			uploader_wait(u, &u->done, u->owner.until_ms);
	}
	u->owner.is_due = false;
	u->owner.asked_ms = wall_ms();
	(void)pthread_cond_broadcast(&u->done);
}

static uint64_t tick(void *arg)
{
	struct uploader *u = arg;

	mutex_lock(&u->lock);
	if (u->owner.is_due || distance(wall_ms(), u->owner.asked_ms) >= EVERY_MS)
		check(u);
	mutex_unlock(&u->lock);
	return TICK_MS;
}

int owner_check_start(struct uploader *u)
{
	u->owner.asked_ms = wall_ms();
	return periodic_start("owner check", tick, u, TICK_MS, &u->owner.worker);
}

void uploader_check_owner(struct uploader *u)
{
	const uint64_t now_ms = wall_ms();
	const uint64_t pause_ms = distance(now_ms, atomic_load(&u->owner.changed_ms));

	if (pause_ms >= PAUSE_MS) {
		waiting_begin();
		mutex_lock(&u->lock);
		if (!u->owner.is_due)
			periodic_wake(u->owner.worker);
		request(u);
		while (u->owner.is_due && may_ask(u) && uploader_now_ms(u) < u->owner.until_ms)
			uploader_wait(u, &u->done, u->owner.until_ms);
		mutex_unlock(&u->lock);
	}
	if (pause_ms > 0)
		atomic_store(&u->owner.changed_ms, now_ms);
}
