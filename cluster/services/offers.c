/* The newest offer of each member, and the lease of the leader; see offers.h. */
#include "cluster/offers.h"

#include <string.h>

#include "cluster/consensus/promise.h"
#include "cluster/runtime/running.h"

/* The monitor repeats an offer more often than this. */
constexpr int OFFER_VALID_MS = 7000;

static_assert((int)CLUSTER_LEASE_MARGIN_MS == (int)PROMISE_MARGIN_MS, "the margin");

/* Under LOCK. nullptr if NODE is no member. After a membership change, the slot may hold another's. */
static struct offer *slot_of(struct cluster *cluster, uint32_t node)
{
	const struct cluster_config *config = &cluster->core.state.config;
	const struct member *member = cluster_config_find(config, node);

	return member ? &cluster->roster.offers[member - config->members] : nullptr;
}

void cluster_set_offer(struct cluster *cluster, uint32_t node, struct slice text)
{
	mutex_lock(&cluster->lock);
	struct offer *offer = slot_of(cluster, node);
	if (offer) {
		*offer = (struct offer){.node = node,
					.term = cluster->core.state.term,
					.until_ms = clock_now_ms() + OFFER_VALID_MS};
		if (text.size > 0 && text.size < sizeof(offer->text))
			memcpy(offer->text, text.data, text.size);
	}
	mutex_unlock(&cluster->lock);
}

/* Under LOCK. nullptr if there is none. */
static const char *current_offer(struct cluster *cluster, uint32_t node)
{
	const struct offer *offer = slot_of(cluster, node);

	if (offer && offer->node == node && offer->term == cluster->core.state.term &&
	    clock_now_ms() < offer->until_ms)
		return offer->text;
	return nullptr;
}

void cluster_get_offer(struct cluster *cluster, uint32_t node, char ret[static CLUSTER_OFFER_SIZE])
{
	ret[0] = '\0';
	mutex_lock(&cluster->lock);
	const char *text = current_offer(cluster, node);
	if (text)
		memcpy(ret, text, CLUSTER_OFFER_SIZE);
	mutex_unlock(&cluster->lock);
}

static bool has_line(const char *text, const char *line)
{
	for (const char *end; (end = strchr(text, '\n')); text = end + 1)
		if (strncmp(text, line, (size_t)(end - text) + 1) == 0)
			return true;
	return false;
}

bool cluster_offers_more_than(struct cluster *cluster, uint32_t node)
{
	bool more = false;

	mutex_lock(&cluster->lock);
	const char *own = current_offer(cluster, cluster->core.node);
	const char *other = current_offer(cluster, node);
	if (cluster->core.phase == CORE_LEADER && own && other)
		for (const char *end; (end = strchr(own, '\n')); own = end + 1)
			more |= !has_line(other, own);
	mutex_unlock(&cluster->lock);
	return more;
}

void cluster_renew_lease(struct cluster *cluster, struct cluster_lease *ret)
{
	struct core *core = &cluster->core;

	mutex_lock(&cluster->lock);
	core_set_time(core, clock_now_ms());
	ret->until_ms =
		promise_renew(core, pair_holds_until(core, &cluster->coordination.machine.lease));
	ret->from_ms = core->promises.start_ms;
	ret->unrivalled = promise_is_unrivalled(core);
	mutex_unlock(&cluster->lock);
}
