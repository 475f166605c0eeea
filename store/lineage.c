/* The file has what a store has inherited. Its own part follows from its role, so no write updates it. */
#include "store/lineage.h"

#include "base/clock.h"
#include "base/model/bookmark.h"
#include "cluster/consensus/state.h"
#include "cluster/transport/identity.h"
#include "engine/engine.h"
#include "store/store.h"

static uint64_t term_of(const struct identity *member)
{
	struct member_state state;

	if (state_read(member->directory, &state, nullptr) < 0)
		return LINEAGE_UNSYNCED;
	if (state.config.count == 1)
		return 0;
	return state.term > 0 && state.config.term == state.term ? state.term : LINEAGE_UNSYNCED;
}

int store_lineage_of(const char *path, const struct uuid *store, bool is_clone, struct lineage *ret,
		     struct reterr *err)
{
	struct identity member;
	struct reterr why = {};

	int r = lineage_load_intact(path, ret, err);
	if (r < 0)
		return r;
	if (!is_clone || ret->count == 0 || lineage_ends_with(ret, store))
		lineage_advance(ret, store, LINEAGE_OPEN);
	lineage_name(ret);
	bookmark_hand_on(path, clock_wall_ns(), ret);
	r = identity_read(path, &member, &why);
	if (r != -ENOENT)
		ret->term = r == 0 ? term_of(&member) : LINEAGE_UNSYNCED;
	if (r == 0)
		lineage_advance(ret, &member.cluster, LINEAGE_OPEN);
	/* A member with a corrupt membership must still be backed up. */
	if (r == 0 || r == -ENOENT || r == -EBADMSG || r == -EIO)
		return 0;
	return reterr_set(err, r, "%s", store_why(&why, r));
}

int store_lineage(const char *path, struct engine *engine, struct lineage *ret, struct reterr *err)
{
	struct engine_stats stats;

	engine_stats(engine, &stats);
	return store_lineage_of(path, &stats.store, stats.clone, ret, err);
}
