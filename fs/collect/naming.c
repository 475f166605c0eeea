/* The state machine of naming.h. */
#include "fs/collect/naming.h"

#include <errno.h>
#include <string.h>

#include "base/cond.h"
#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "engine/engine.h"

constexpr int NAMED_MAX = 1 << 20;
constexpr int PAUSE_MS = 100;

void naming_init(struct naming *naming)
{
	*naming = (struct naming){.state = NAMING_IDLE};
	mutex_init(&naming->lock, "fs.naming");
	cond_init_monotonic(&naming->moved);
}

void naming_done(struct naming *naming)
{
	pthread_cond_destroy(&naming->moved);
	mutex_done(&naming->lock);
}

/* Under the lock, as is the next. */
static void move(struct naming *naming, enum naming_state state)
{
	mutex_assert_held(&naming->lock);
	invariant(state != NAMING_FROZEN || naming->changes == 0);
	naming->state = state;
	pthread_cond_broadcast(&naming->moved);
}

static void await_drain(struct naming *naming, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);

	while (naming->state == NAMING_DRAINING &&
	       cond_timedwait(&naming->moved, &naming->lock, &until) != ETIMEDOUT)
		;
}

void naming_begin(struct naming *naming)
{
	mutex_lock(&naming->lock);
	if (naming->state == NAMING_DRAINING || naming->state == NAMING_FROZEN) {
		waiting_begin();
		await_drain(naming, PAUSE_MS);
	}
	while (naming->state == NAMING_FROZEN)
		cond_wait(&naming->moved, &naming->lock);
	naming->changes++;
	mutex_unlock(&naming->lock);
}

void naming_end(struct naming *naming, const struct engine_pointer *named)
{
	mutex_lock(&naming->lock);
	invariant(naming->changes > 0);
	if (named && naming->state != NAMING_IDLE && naming->error == 0)
		naming->error = buf_append(&naming->named, named, sizeof(*named));
	if (--naming->changes == 0 && naming->state == NAMING_DRAINING)
		move(naming, NAMING_FROZEN);
	mutex_unlock(&naming->lock);
}

int naming_watch(struct naming *naming)
{
	mutex_lock(&naming->lock);
	const bool is_idle = naming->state == NAMING_IDLE;
	if (is_idle) {
		naming->named = (struct buf){.max = NAMED_MAX * sizeof(struct engine_pointer)};
		naming->error = 0;
		move(naming, NAMING_WATCHED);
	}
	mutex_unlock(&naming->lock);
	return is_idle ? 0 : -EBUSY;
}

void naming_unwatch(struct naming *naming)
{
	mutex_lock(&naming->lock);
	buf_done(&naming->named);
	move(naming, NAMING_IDLE);
	mutex_unlock(&naming->lock);
}

int naming_take(struct naming *naming, struct engine_pointer *ret)
{
	mutex_lock(&naming->lock);
	const int r = naming->error < 0 ? naming->error : naming->named.size > 0;
	if (r > 0) {
		naming->named.size -= sizeof(*ret);
		memcpy(ret, naming->named.data + naming->named.size, sizeof(*ret));
	}
	mutex_unlock(&naming->lock);
	return r;
}

int naming_freeze(struct naming *naming, uint64_t wait_ms)
{
	mutex_lock(&naming->lock);
	move(naming, naming->changes > 0 ? NAMING_DRAINING : NAMING_FROZEN);
	await_drain(naming, wait_ms);
	const bool is_frozen = naming->state == NAMING_FROZEN;
	if (!is_frozen)
		move(naming, NAMING_WATCHED);
	mutex_unlock(&naming->lock);
	return is_frozen ? 0 : -EBUSY;
}

void naming_thaw(struct naming *naming)
{
	mutex_lock(&naming->lock);
	move(naming, NAMING_WATCHED);
	mutex_unlock(&naming->lock);
}
