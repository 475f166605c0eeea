/*
 * Caches the sizes and formats of recently used atoms. Asking the engine may block, and waking
 * another worker for that costs more than the rest of an open or stat.
 *
 * Atoms are immutable, but the caller must check that the segment still exists. Thread-safe.
 */
#ifndef PROTOFS_FS_CORE_FILES_ATOM_MEMO_H
#define PROTOFS_FS_CORE_FILES_ATOM_MEMO_H

#include <stdint.h>

struct atom_memo;

[[nodiscard]] int atom_memo_new(struct atom_memo **ret); /* -ENOMEM */
void atom_memo_free(struct atom_memo *memo);             /* accepts nullptr */

/* Stores an opaque VALUE for node ID, possibly evicting another node. */
void atom_memo_put(struct atom_memo *memo, uint64_t id, uint64_t value);
bool atom_memo_get(struct atom_memo *memo, uint64_t id, uint64_t *ret_value);

#endif
