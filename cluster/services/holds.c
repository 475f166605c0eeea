/* Collects on the leader which removed files the followers have open; see sharing.h. */
#include "cluster/sharing.h"

#include <errno.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/le.h"
#include "cluster/consensus/read_lease.h"
#include "cluster/runtime/running.h"
#include "cluster/services/services.h"

uint64_t cluster_ask_for_holds(struct cluster *cluster)
{
	struct holds *holds = &cluster->holds;

	mutex_lock(&cluster->lock);
	const uint64_t term = cluster->core.state.term;
	if (holds->round >> 32 != term) {
		holds->round = term << 32;
		holds->first_ms = clock_now_ms();
	}
	const uint64_t round = ++holds->round;
	holds->reporter_count = 0;
	buf_done(&holds->inodes);
	holds->inodes = (struct buf){.max = (size_t)MEMBERS_MAX * REQUEST_DATA_MAX};
	mutex_unlock(&cluster->lock);
	return round;
}

static bool has_reported(const struct holds *holds, uint32_t node)
{
	for (unsigned i = 0; i < holds->reporter_count; i++)
		if (holds->reporters[i] == node)
			return true;
	return false;
}

int holds_take(struct cluster *cluster, uint32_t node, const struct request *request,
	       uint64_t *ret_round)
{
	struct holds *holds = &cluster->holds;

	mutex_assert_held(&cluster->lock);
	if (request->data.size % sizeof(uint64_t) != 0)
		return -EBADMSG;
	*ret_round = holds->round;
	if (holds->round == 0 || request->base_seq != holds->round || has_reported(holds, node) ||
	    holds->reporter_count == MEMBERS_MAX)
		return 0;
	const int r = buf_append(&holds->inodes, request->data.data, request->data.size);
	if (r == 0)
		holds->reporters[holds->reporter_count++] = node;
	return r;
}

/* Under LOCK. A new leader does not know which members had leases from its predecessor. */
static bool have_all_reported(const struct cluster *cluster)
{
	const struct holds *holds = &cluster->holds;
	const struct peer *peers = cluster->core.peers;

	for (const struct peer *peer = peers; peer < peers + MEMBERS_MAX; peer++)
		if (peer->node != 0 && !has_reported(holds, peer->node) &&
		    clock_now_ms() < max_u64(peer->lease.until_ms, holds->first_ms) + SILENCE_MS)
			return false;
	return true;
}

static int compare_inodes(const void *a, const void *b)
{
	const uint64_t x = load_le64(a), y = load_le64(b);

	return (x > y) - (x < y);
}

static void omit(struct buf *held, uint64_t *inodes, size_t *count)
{
	const size_t held_count = held->size / sizeof(uint64_t);
	uint8_t key[sizeof(uint64_t)];
	size_t kept = 0;

	if (held_count == 0)
		return;
	qsort(held->data, held_count, sizeof(key), compare_inodes);
	for (size_t i = 0; i < *count; i++) {
		store_le64(key, inodes[i]);
		if (!bsearch(key, held->data, held_count, sizeof(key), compare_inodes))
			inodes[kept++] = inodes[i];
	}
	*count = kept;
}

int cluster_omit_held(struct cluster *cluster, uint64_t *inodes, size_t *count)
{
	CLEANUP(buf_done) struct buf held = {};
	struct holds *holds = &cluster->holds;

	mutex_lock(&cluster->lock);
	const bool leads = cluster->core.phase == CORE_LEADER &&
			   holds->round >> 32 == cluster->core.state.term;
	const int r = !leads ? -EROFS : have_all_reported(cluster) ? 0 : -EAGAIN;
	if (r == 0) {
		held = holds->inodes;
		holds->inodes = (struct buf){.max = held.max};
	}
	mutex_unlock(&cluster->lock);
	omit(&held, inodes, count);
	return r;
}
