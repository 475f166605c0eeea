/* Counts the users of the store. */
#include "cluster/runtime/store_pin.h"

#include <errno.h>
#include <stdlib.h>

#include "cluster/runtime/wake.h"

/* A recovery point that the clock thread releases outside LOCK. It counts as a user of the store. */
struct spent_point {
	struct segment_source *source;
	struct source_point point;
	struct spent_point *next;
};

void cluster_pin_store(struct cluster *cluster, struct store_pin *ret)
{
	mutex_lock(&cluster->lock);
	*ret = (struct store_pin){.source = cluster->source, .sink = cluster->sink};
	cluster->users += ret->source != nullptr;
	mutex_unlock(&cluster->lock);
}

void cluster_unpin_store(struct cluster *cluster, struct store_pin *use)
{
	if (!use->source)
		return;
	mutex_lock(&cluster->lock);
	if (--cluster->users == 0)
		(void)pthread_cond_broadcast(&cluster->idle);
	mutex_unlock(&cluster->lock);
	*use = (struct store_pin){};
}

int cluster_defer_release(void *arg, struct segment_source *source,
			  const struct source_point *point)
{
	struct cluster *cluster = arg;
	struct spent_point *spent = malloc(sizeof(*spent));

	if (!spent)
		return -ENOMEM;
	*spent = (struct spent_point){.source = source, .point = *point, .next = cluster->spent};
	cluster->spent = spent;
	cluster->users++;
	cluster_wake_clock(cluster);
	return 0;
}

void cluster_release_points(struct cluster *cluster)
{
	mutex_assert_held(&cluster->lock);
	while (cluster->spent) {
		struct spent_point *spent = cluster->spent;
		struct store_pin store = {.source = spent->source};
		cluster->spent = spent->next;
		mutex_unlock(&cluster->lock);
		store.source->ops->point_release(store.source, &spent->point);
		free(spent);
		cluster_unpin_store(cluster, &store);
		mutex_lock(&cluster->lock);
	}
}
