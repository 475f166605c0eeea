/* A *wave* is a few independent requests that are sent at once, and so take one round trip. */
#ifndef PROTOFS_CLOUD_BACKEND_BLOCK_WAVE_H
#define PROTOFS_CLOUD_BACKEND_BLOCK_WAVE_H

#include <protofs/block_store.h>

constexpr int BLOCK_WAVE_MAX = 16;

/* The size of wave that suits STORE: the concurrency of its backend. */
size_t block_wave_width(struct block_store *store);

typedef int block_wave_fn(void *arg, size_t index, struct reterr *err);

/*
 * Calls FN concurrently for each index below COUNT, which is at most BLOCK_WAVE_MAX, and waits for all
 * calls. Returns 0, or the error of the lowest index.
 */
[[nodiscard]] int block_wave(size_t count, block_wave_fn *fn, void *arg, struct reterr *err);

#endif
