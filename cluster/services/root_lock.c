/*
 * The lock only avoids conflicts; safety comes from publishing roots by compare-and-swap. The
 * leader may therefore revoke it from a silent member, and a new leader starts with it free.
 */
#include "cluster/services/services.h"

#include <errno.h>

#include "cluster/runtime/wake.h"

void root_lock_release(struct cluster *cluster, const struct locker *locker)
{
	struct locker **next = &cluster->lockers;

	mutex_assert_held(&cluster->lock);
	while (*next && *next != locker)
		next = &(*next)->next;
	if (!*next)
		return;
	*next = locker->next;
	(void)pthread_cond_broadcast(&cluster->unlocked);
}

static bool is_heard(struct cluster *cluster, uint32_t node)
{
	const struct peer *peer = core_peer(&cluster->core, node);

	return node == cluster->identity.node ||
	       (peer && peer->phase != PEER_DISCONNECTED &&
		clock_now_ms() < peer->heard_ms + HOLDER_SILENCE_MS);
}

static bool has_lock(struct cluster *cluster, const struct locker *locker)
{
	while (cluster->lockers && cluster->lockers != locker &&
	       !is_heard(cluster, cluster->lockers->node))
		root_lock_release(cluster, cluster->lockers);
	return cluster->lockers == locker;
}

int root_lock_take(struct cluster *cluster, struct locker *locker, uint64_t wait_ms)
{
	const uint64_t until_ms = clock_now_ms() + wait_ms;
	struct locker **end = &cluster->lockers;

	mutex_assert_held(&cluster->lock);
	root_lock_release(cluster, locker);
	while (*end)
		end = &(*end)->next;
	locker->next = nullptr;
	*end = locker;
	while (!has_lock(cluster, locker) && clock_now_ms() < until_ms)
		wait_until(&cluster->unlocked, &cluster->lock, until_ms);
	if (cluster->lockers == locker)
		return 0;
	root_lock_release(cluster, locker);
	return -EAGAIN;
}
