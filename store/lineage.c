/* The file has what a store has inherited. Its own part follows from its role, so no write updates it. */
#include "store/lineage.h"

#include "cluster/transport/identity.h"
#include "engine/engine.h"
#include "store/store.h"

int store_lineage(const char *path, struct engine *engine, struct lineage *ret, struct reterr *err)
{
	struct engine_stats stats;
	struct identity member;
	struct reterr why = {0};

	int r = lineage_load_intact(path, ret, err);
	if (r < 0)
		return r;
	engine_stats(engine, &stats);
	if (!stats.clone || ret->count == 0 || lineage_ends_with(ret, &stats.store))
		lineage_advance(ret, &stats.store, LINEAGE_OPEN);
	lineage_name(ret);
	r = identity_read(path, &member, &why);
	if (r == 0)
		lineage_advance(ret, &member.cluster, LINEAGE_OPEN);
	/* A member with a corrupt membership must still be backed up. */
	if (r == 0 || r == -ENOENT || r == -EBADMSG || r == -EIO)
		return 0;
	return reterr_set(err, r, "%s", store_why(&why, r));
}
