/*
 * Remembers small objects for a command that opens one bucket many times, as `history` does for each
 * recovery point. Those points share most manifests and deltas, which never change. Thread-safe.
 */
#ifndef PROTOFS_CLOUD_BACKEND_MEMO_H
#define PROTOFS_CLOUD_BACKEND_MEMO_H

#include <protofs/block_store.h>

struct block_memo;

[[nodiscard]] int block_memo_new(struct block_memo **ret);
void block_memo_free(struct block_memo *memo); /* accepts nullptr */

/* Wraps BELOW, which it owns even after an error. Borrows MEMO. */
[[nodiscard]] int block_memo_wrap(struct block_memo *memo, struct block_store *below,
				  struct block_store **ret);

#endif
