/* The key records of a bucket, keylog/<n>. REMOTE must have the master key, which authenticates them. */
#ifndef PROTOFS_CLOUD_KEYS_KEY_LOG_H
#define PROTOFS_CLOUD_KEYS_KEY_LOG_H

#include <protofs/block_store.h>

#include "cloud/keys/key_record.h"

struct key_log {
	struct key_record record; /* the last authentic one */
	uint64_t damaged;         /* the number of a damaged record after it; 0: none */
	uint64_t number_last;     /* of any record; 0: there is none */
};

[[nodiscard]] int key_log_read(struct block_store *remote, struct key_log *ret, struct reterr *err);
/* Puts RECORD, and updates LOG. -EAGAIN another process has appended since LOG was read. */
[[nodiscard]] int key_log_append(struct block_store *remote, struct key_log *log,
				 const struct key_record *record, struct reterr *err);

#endif
