/*
 * Tests what a server can do, before a command relies on it. Each test puts an object under probes/
 * and deletes it, so it disturbs no filesystem. STORED is a stack without the codec.
 */
#ifndef PROTOFS_CLOUD_BACKEND_PROBE_H
#define PROTOFS_CLOUD_BACKEND_PROBE_H

#include <protofs/block_store.h>

/* Returns 1 if the server refuses to overwrite an object, else 0. Sends nothing if that is known. */
[[nodiscard]] int probe_conditional_put(struct block_store *stored, struct reterr *err);

/* -EACCES a permission or a retention policy forbids deletions. The latter also keeps the probe. */
[[nodiscard]] int probe_delete(struct block_store *stored, struct reterr *err);

#endif
