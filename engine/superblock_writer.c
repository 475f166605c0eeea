/* One thread at a time latches the superblock, and writes it without the lock. */
#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/core.h"
#include "engine/portable.h"

void superblock_writer_init(struct superblock_writer *writer)
{
	mutex_init(&writer->lock, "engine.superblock_writer");
	(void)pthread_cond_init(&writer->released, nullptr);
}

void superblock_writer_done(struct superblock_writer *writer)
{
	(void)pthread_cond_destroy(&writer->released);
	mutex_done(&writer->lock);
}

int superblock_load(struct engine *e, struct reterr *err)
{
	const int r = superblock_read(e->disk, &e->superblock, err);

	e->superblock_writer.current = e->superblock;
	return r;
}

int superblock_heal(struct engine *e)
{
	const struct superblock *current = &e->superblock_writer.current;

	return e->superblock.bad_copies ? superblock_write(e->disk, current, nullptr)
					: superblock_update_conf(e->disk, current);
}

uint64_t superblock_compat(struct superblock_writer *writer)
{
	mutex_lock(&writer->lock);
	const uint64_t compat = writer->current.compat;
	mutex_unlock(&writer->lock);
	return compat;
}

void superblock_change_begin(struct engine *e, struct superblock *ret)
{
	struct superblock_writer *writer = &e->superblock_writer;

	mutex_lock(&writer->lock);
	while (writer->latched)
		cond_wait(&writer->released, &writer->lock);
	writer->latched = true;
	*ret = writer->current;
	mutex_unlock(&writer->lock);
}

int superblock_change_end(struct engine *e, const struct superblock *next, struct reterr *err)
{
	struct superblock_writer *writer = &e->superblock_writer;
	const struct superblock *old = &writer->current;
	bool same = next->compat == old->compat && next->incompat == old->incompat &&
		    next->ro_compat == old->ro_compat &&
		    memcmp(&next->identity, &old->identity, sizeof(next->identity)) == 0;
	int r = same ? 0 : superblock_write(e->disk, next, err);

	mutex_lock(&writer->lock);
	if (r == 0)
		writer->current = *next;
	writer->latched = false;
	(void)pthread_cond_broadcast(&writer->released);
	mutex_unlock(&writer->lock);
	return r;
}

static int require(struct engine *e, uint64_t compat, uint64_t incompat, uint64_t ro_compat,
		   struct reterr *err)
{
	struct superblock next;

	superblock_change_begin(e, &next);
	next.compat |= compat;
	next.incompat |= incompat;
	next.ro_compat |= ro_compat;
	return superblock_change_end(e, &next, err);
}

int superblock_require(struct engine *e, uint64_t compat, uint64_t incompat, uint64_t ro_compat,
		       struct reterr *err)
{
	/* A bit without a row would lock this version out as well. */
	invariant((incompat & ~format_features_known()) == 0);
	int r = require(e, compat, incompat, ro_compat, err);

	/* Eviction needs a feature bit first, so this must work on a full disk. */
	if (r == -ENOSPC && reserve_release(e)) {
		r = require(e, compat, incompat, ro_compat, err);
		reserve_restore(e);
	}
	return r;
}

int engine_require_tree(struct engine *e, struct reterr *err)
{
	return superblock_require(e, 0, FEATURE_TREE | FEATURE_XATTRS, 0, err);
}

int engine_require_runs(struct engine *e, struct reterr *err)
{
	return superblock_require(e, 0, FEATURE_RUNS, 0, err);
}

void engine_fixed_settings(const struct engine *e, uint64_t *ret_block_size, bool *ret_compressed)
{
	*ret_block_size = e->superblock.block_size;
	*ret_compressed = e->superblock.incompat & FEATURE_COMPRESSED;
}

uint64_t engine_features(struct engine *e)
{
	struct superblock_writer *writer = &e->superblock_writer;

	mutex_lock(&writer->lock);
	const uint64_t features = writer->current.incompat;
	mutex_unlock(&writer->lock);
	return features;
}

bool engine_is_portable(struct engine *e)
{
	return engine_features(e) & FEATURE_PORTABLE;
}

int engine_require_features(struct engine *e, uint64_t features, struct reterr *err)
{
	if (features == 0 || e->options.read_only || e->superblock.read_only)
		return 0;
	return superblock_require(e, 0, features, 0, err);
}
