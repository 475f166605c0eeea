/* The newest offer of each member; see offers.h. */
#include "cluster/offers.h"

#include <string.h>

#include "cluster/runtime/running.h"

/* The monitor repeats an offer more often than this. */
enum { OFFER_VALID_MS = 7000 };

/* Under LOCK. NULL if NODE is no member. After a membership change, the slot may hold another's. */
static struct offer *slot_of(struct cluster *cluster, uint32_t node)
{
	const struct cluster_config *config = &cluster->core.state.config;
	const struct member *member = cluster_config_find(config, node);

	return member ? &cluster->roster.offers[member - config->members] : NULL;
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

/* Under LOCK. NULL if there is none. */
static const char *current_offer(struct cluster *cluster, uint32_t node)
{
	const struct offer *offer = slot_of(cluster, node);

	if (offer && offer->node == node && offer->term == cluster->core.state.term &&
	    clock_now_ms() < offer->until_ms)
		return offer->text;
	return NULL;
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

uint64_t cluster_election_ms(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	const uint64_t election_ms = cluster->core.election_ms;
	mutex_unlock(&cluster->lock);
	return election_ms;
}

bool cluster_was_handed_over(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	const bool handed_over = cluster->core.handed_over;
	mutex_unlock(&cluster->lock);
	return handed_over;
}
