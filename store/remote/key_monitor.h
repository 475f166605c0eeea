/* Watches and repairs the key objects of an open store's bucket. */
#ifndef PROTOFS_STORE_REMOTE_KEY_MONITOR_H
#define PROTOFS_STORE_REMOTE_KEY_MONITOR_H

#include <protofs/block_store.h>

#include "store/config/bucket_format.h"

/*
 * Wraps BELOW, and owns it even on failure. A thread checks the key objects periodically, and the
 * status has the result as KEY_ERROR. Unless READ_ONLY, the key record in STORE follows the bucket's.
 * STORE is borrowed.
 */
[[nodiscard]] int key_monitor_new(struct block_store *below, const char *store, bool read_only,
				  const struct bucket_format *format, struct block_store **ret);

#endif
