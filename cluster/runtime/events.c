/* A bounded queue of background errors, which drops repetitions. */
#include "cluster/runtime/events.h"

#include <errno.h>
#include <string.h>

void cluster_report(struct cluster *cluster, const struct reterr *what)
{
	struct event *event = &cluster->events[0];
	uint64_t time_ms = clock_now_ms();
	bool known = false;

	mutex_lock(&cluster->clock_lock);
	for (unsigned i = 0; i < EVENTS_MAX; i++) {
		struct event *other = &cluster->events[i];
		known |= strcmp(other->what.text, what->text) == 0 &&
			 time_ms < other->time_ms + EVENT_AGAIN_MS;
		if (other->time_ms < event->time_ms)
			event = other;
	}
	if (!known) {
		*event = (struct event){.what = *what, .time_ms = time_ms, .due = true};
		cluster->clock_due = true;
		(void)pthread_cond_signal(&cluster->clock_wake);
	}
	mutex_unlock(&cluster->clock_lock);
}

void cluster_lost(struct cluster *cluster, const struct link *link, int r, struct reterr *err)
{
	if (r == 0 || r == -EPIPE || r == -ESTALE || r == -ETIMEDOUT)
		return;
	if (err->text[0] == '\0')
		(void)reterr_set(err, r, "the connection with member %u has failed: %s", link->peer,
				 strerror(-r));
	cluster_report(cluster, err);
}

void cluster_deliver_events(struct cluster *cluster)
{
	for (unsigned i = 0; i < EVENTS_MAX; i++) {
		mutex_lock(&cluster->clock_lock);
		struct event event = cluster->events[i];
		cluster->events[i].due = false;
		mutex_unlock(&cluster->clock_lock);
		if (event.due && cluster->options.report)
			cluster->options.report(cluster->options.arg, &event.what);
	}
}
