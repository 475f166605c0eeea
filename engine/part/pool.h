/*
 * The memory of bytes that are not yet durable: chunks of one size under one hard limit, so that a
 * stalled disk stalls writers instead of growing the daemon.
 */
#ifndef PROTOFS_ENGINE_PART_POOL_H
#define PROTOFS_ENGINE_PART_POOL_H

#include <stdint.h>

constexpr int POOL_CHUNK_SIZE = 256 << 10;
constexpr int POOL_CHUNKS_MAX = 96;    /* 24 MiB */
constexpr int POOL_DETACHED_MAX = 256; /* 64 MiB more, for recent.h */

struct pool;

[[nodiscard]] int pool_new(struct pool **ret);
void pool_free(struct pool *pool); /* accepts nullptr; all chunks must be back */

/*
 * A chunk aligned for direct I/O, its content undefined. -EAGAIN at the limit; -ENOMEM. Any thread.
 */
[[nodiscard]] int pool_take(struct pool *pool, uint8_t **ret);
/* Ignores the limit; for moving bytes out of a poisoned part. -ENOMEM. */
[[nodiscard]] int pool_take_reserve(struct pool *pool, uint8_t **ret);
void pool_give(struct pool *pool, uint8_t *chunk);
/* The two halves of pool_give(), in any order: a chunk stops counting, and its memory is reused. */
void pool_detach(struct pool *pool);
void pool_give_detached(struct pool *pool, uint8_t *chunk); /* takes no lock */
/* Waits until a chunk comes back, at most TIMEOUT_MS. */
void pool_wait(struct pool *pool, unsigned timeout_ms);
/* Gives the memory of free chunks back to the system. */
void pool_trim(struct pool *pool);
uint64_t pool_bytes(struct pool *pool); /* in use */

#endif
