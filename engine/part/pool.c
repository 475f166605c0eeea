/* The bounded pool of write buffers. */
#include "engine/part/pool.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#include "base/cond.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "base/os/huge_buffers.h"

constexpr int PLAIN_CHUNKS = 8; /* small commits need no more, and no huge page */

struct pool {
	struct mutex lock; /* of all below */
	pthread_cond_t returned;
	unsigned in_use;
	struct huge_buffers *chunks; /* needs no lock */
};

int pool_new(struct pool **ret)
{
	struct pool *pool = calloc(1, sizeof(*pool));
	if (!pool || huge_buffers_new(POOL_CHUNK_SIZE, POOL_CHUNKS_MAX + POOL_DETACHED_MAX,
				      PLAIN_CHUNKS, &pool->chunks) < 0) {
		free(pool);
		return -ENOMEM;
	}
	mutex_init(&pool->lock, "engine.pool");
	cond_init_monotonic(&pool->returned);
	*ret = pool;
	return 0;
}

void pool_free(struct pool *pool)
{
	if (!pool)
		return;
	invariant(pool->in_use == 0);
	huge_buffers_free(pool->chunks);
	mutex_done(&pool->lock);
	(void)pthread_cond_destroy(&pool->returned);
	free(pool);
}

static int take(struct pool *pool, unsigned limit, uint8_t **ret)
{
	mutex_lock(&pool->lock);
	if (pool->in_use >= limit) {
		mutex_unlock(&pool->lock);
		return -EAGAIN;
	}
	pool->in_use++;
	mutex_unlock(&pool->lock);

	uint8_t *memory = huge_buffers_take(pool->chunks);
	if (!memory) {
		mutex_lock(&pool->lock);
		pool->in_use--;
		mutex_unlock(&pool->lock);
		return -ENOMEM;
	}
	*ret = memory;
	return 0;
}

int pool_take(struct pool *pool, uint8_t **ret)
{
	return take(pool, POOL_CHUNKS_MAX, ret);
}

int pool_take_reserve(struct pool *pool, uint8_t **ret)
{
	return take(pool, UINT32_MAX, ret);
}

void pool_give(struct pool *pool, uint8_t *chunk)
{
	if (!chunk)
		return;
	pool_give_detached(pool, chunk);
	pool_detach(pool);
}

void pool_give_detached(struct pool *pool, uint8_t *chunk)
{
	huge_buffers_give(pool->chunks, chunk);
}

void pool_detach(struct pool *pool)
{
	mutex_lock(&pool->lock);
	invariant(pool->in_use > 0);
	pool->in_use--;
	(void)pthread_cond_broadcast(&pool->returned);
	mutex_unlock(&pool->lock);
}

void pool_wait(struct pool *pool, unsigned timeout_ms)
{
	const struct timespec until = cond_deadline(timeout_ms);

	mutex_lock(&pool->lock);
	if (pool->in_use >= POOL_CHUNKS_MAX)
		(void)cond_timedwait(&pool->returned, &pool->lock, &until);
	mutex_unlock(&pool->lock);
}

void pool_trim(struct pool *pool)
{
	huge_buffers_trim(pool->chunks);
}

uint64_t pool_bytes(struct pool *pool)
{
	mutex_lock(&pool->lock);
	uint64_t bytes = (uint64_t)pool->in_use * POOL_CHUNK_SIZE;
	mutex_unlock(&pool->lock);
	return bytes;
}
