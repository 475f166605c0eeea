/*
 * Change notifications for the uploader and for replication. Callbacks run without a lock;
 * unregistering waits for those in progress.
 */
#include "base/os/memory.h"
#include "engine/core.h"

/* Recent commits take at most this fraction of the available memory. */
constexpr int RECENT_MEMORY_PART = 8;

void listeners_init(struct listeners *listeners)
{
	mutex_init(&listeners->lock, "engine.listen");
	(void)pthread_cond_init(&listeners->idle, nullptr);
}

void listeners_done(struct listeners *listeners)
{
	(void)pthread_cond_destroy(&listeners->idle);
	mutex_done(&listeners->lock);
}

/* The listeners of a writer read what it commits. */
static uint64_t recent_size_max(const struct engine *e)
{
	if (e->options.member == ENGINE_FOLLOWER)
		return 0;
	const uint64_t available = memory_available();
	return available > 0 ? available / RECENT_MEMORY_PART : UINT64_MAX;
}

void engine_listen_as(struct engine *e, enum engine_listener who, engine_changed_fn *fn, void *arg)
{
	const uint64_t size_max = recent_size_max(e);
	bool any = false;

	mutex_lock(&e->listeners.lock);
	e->listeners.slots[who] = (struct listener){fn, arg};
	for (size_t i = 0; i < ENGINE_LISTENERS; i++)
		any |= e->listeners.slots[i].fn != nullptr;
	atomic_store(&e->listeners.any, any);
	recent_set_limit(e->recent, any ? size_max : 0);
	while (e->listeners.calls > 0)
		cond_wait(&e->listeners.idle, &e->listeners.lock);
	mutex_unlock(&e->listeners.lock);
}

void engine_listen(struct engine *e, engine_changed_fn *fn, void *arg)
{
	engine_listen_as(e, ENGINE_LISTENER_CLOUD, fn, arg);
}

void engine_changed(struct engine *e)
{
	struct listener listeners[ENGINE_LISTENERS];

	if (!atomic_load(&e->listeners.any))
		return;
	mutex_lock(&e->listeners.lock);
	memcpy(listeners, e->listeners.slots, sizeof(listeners));
	e->listeners.calls++;
	mutex_unlock(&e->listeners.lock);

	for (size_t i = 0; i < ENGINE_LISTENERS; i++)
		if (listeners[i].fn)
			listeners[i].fn(listeners[i].arg);

	mutex_lock(&e->listeners.lock);
	if (--e->listeners.calls == 0)
		(void)pthread_cond_broadcast(&e->listeners.idle);
	mutex_unlock(&e->listeners.lock);
}
