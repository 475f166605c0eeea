/* Passes updates to the leader's mount, for as long as that serves them; see sharing.h. */
#include "cluster/sharing.h"

#include <errno.h>

#include "base/model/errors.h"
#include "cluster/runtime/waiters.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"

void cluster_serve_updates(struct cluster *cluster, update_serve_fn *serve, void *arg)
{
	struct updates *updates = &cluster->updates;

	mutex_lock(&cluster->lock);
	updates->arg = arg;
	atomic_store(&updates->serve, serve);
	while (!serve && updates->running > 0)
		wait_until(&cluster->idle, &cluster->lock, UINT64_MAX);
	mutex_unlock(&cluster->lock);
}

void cluster_note_sender(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	cluster->updates.are_sent = true;
	mutex_unlock(&cluster->lock);
}

static bool is_over(void *arg)
{
	return !atomic_load(&((struct updates *)arg)->serve);
}

static bool leads_in(struct cluster *cluster, uint64_t term)
{
	return cluster_accepts_writes(cluster) && cluster->core.state.term == term &&
	       !cluster->barrier_stopped && !is_over(&cluster->updates);
}

int updates_serve(struct cluster *cluster, uint32_t node, uint64_t term, struct slice bytes,
		  struct update_reply *ret)
{
	struct updates *updates = &cluster->updates;
	const struct remote_caller caller = {.gone = is_over, .arg = updates};
	const struct update_request request = {node, node == cluster->identity.node, bytes};
	update_serve_fn *serve = atomic_load(&updates->serve);
	void *arg = updates->arg;

	mutex_assert_held(&cluster->lock);
	*ret = (struct update_reply){};
	/* Only the leader of TERM remembers whether the update has failed. */
	if (!leads_in(cluster, term))
		return -ERR_NOT_LEADER;
	updates->running++;
	mutex_unlock(&cluster->lock);
	const int r = serve(arg, &request, &caller, ret);
	mutex_lock(&cluster->lock);
	if (--updates->running == 0)
		(void)pthread_cond_broadcast(&cluster->idle);
	/* The end of the leadership may have caused the error, and the update may survive it. */
	if (r == -ERR_NOT_LEADER || r == -ECANCELED || (r < 0 && !leads_in(cluster, term)))
		return -ERR_NOT_LEADER;
	ret->error.code = r;
	return 0;
}
