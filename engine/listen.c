/*
 * Change notifications for the uploader and for replication. Callbacks run without a lock;
 * unregistering waits for those in progress.
 */
#include "engine/core.h"

void engine_listen_as(struct engine *e, enum engine_listener who, engine_changed_fn *fn, void *arg)
{
	bool any = false;

	(void)pthread_mutex_lock(&e->listen_lock);
	e->listeners[who] = (struct listener){fn, arg};
	for (size_t i = 0; i < ENGINE_LISTENERS; i++)
		any |= e->listeners[i].fn != NULL;
	atomic_store(&e->listening, any);
	while (e->listen_calls > 0)
		(void)pthread_cond_wait(&e->listen_idle, &e->listen_lock);
	(void)pthread_mutex_unlock(&e->listen_lock);
}

void engine_listen(struct engine *e, engine_changed_fn *fn, void *arg)
{
	engine_listen_as(e, ENGINE_LISTENER_CLOUD, fn, arg);
}

void engine_changed(struct engine *e)
{
	struct listener listeners[ENGINE_LISTENERS];

	if (!atomic_load(&e->listening))
		return;
	(void)pthread_mutex_lock(&e->listen_lock);
	memcpy(listeners, e->listeners, sizeof(listeners));
	e->listen_calls++;
	(void)pthread_mutex_unlock(&e->listen_lock);

	for (size_t i = 0; i < ENGINE_LISTENERS; i++)
		if (listeners[i].fn)
			listeners[i].fn(listeners[i].arg);

	(void)pthread_mutex_lock(&e->listen_lock);
	if (--e->listen_calls == 0)
		(void)pthread_cond_broadcast(&e->listen_idle);
	(void)pthread_mutex_unlock(&e->listen_lock);
}
