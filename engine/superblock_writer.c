/* One thread at a time latches the superblock, and writes it without the lock. */
#include <errno.h>
#include <string.h>

#include "engine/core.h"
#include "engine/format.h"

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

	/* The engine writes format 8 even where no upgrade follows, as on a member. */
	const int r = current->format == FORMAT_PREVIOUS
			      ? superblock_require(e, SUPERBLOCK_FORMAT_8, nullptr)
			      : 0;
	if (r < 0)
		return r;
	return e->superblock.bad_copies ? superblock_write(e->disk, current, nullptr)
					: superblock_update_conf(e->disk, current);
}

uint64_t superblock_flags(struct superblock_writer *writer)
{
	mutex_lock(&writer->lock);
	const uint64_t flags = writer->current.flags;
	mutex_unlock(&writer->lock);
	return flags;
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
	bool same = next->format == old->format && next->flags == old->flags &&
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

static int raise_once(struct engine *e, uint32_t format, uint64_t flags, struct reterr *err)
{
	struct superblock next;

	superblock_change_begin(e, &next);
	next.format = format > next.format ? format : next.format;
	next.flags |= flags;
	return superblock_change_end(e, &next, err);
}

/* Eviction needs a flag first, so this must work on a full disk. */
static int raise_to(struct engine *e, uint32_t format, uint64_t flags, struct reterr *err)
{
	int r = raise_once(e, format, flags, err);

	if (r == -ENOSPC && reserve_release(e)) {
		r = raise_once(e, format, flags, err);
		reserve_restore(e);
	}
	return r;
}

int superblock_require(struct engine *e, uint64_t flags, struct reterr *err)
{
	return raise_to(e, 0, flags, err);
}

void engine_fixed_settings(const struct engine *e, uint64_t *ret_block_size, bool *ret_compressed)
{
	*ret_block_size = e->superblock.block_size;
	*ret_compressed = e->superblock.flags & SUPERBLOCK_COMPRESSED;
}

uint32_t engine_format_number(struct engine *e)
{
	struct superblock_writer *writer = &e->superblock_writer;

	mutex_lock(&writer->lock);
	const uint32_t format = writer->current.format;
	mutex_unlock(&writer->lock);
	return format;
}

bool engine_may_upgrade(const struct engine *e)
{
	return e->opened.writable;
}

int engine_raise_format(struct engine *e, struct reterr *err)
{
	return raise_to(e, FORMAT_CURRENT, 0, err);
}
