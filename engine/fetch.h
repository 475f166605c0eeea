/*
 * Fetches bytes of a segment from its copies, the cloud or a backup. Reads of evicted data, recovery
 * and fsck all go through here. A call may block while a copy is unreachable: hold no lock.
 *
 * -EBADMSG means that every copy has answered and none has the bytes. After any other error a copy
 * may still have them, so the caller must not discard anything.
 */
#ifndef PROTOFS_ENGINE_FETCH_H
#define PROTOFS_ENGINE_FETCH_H

#include "base/hash.h"
#include "base/segment_ranges.h"
#include "base/slice.h"
#include "engine/engine.h"

struct fetch {
	struct remote_reader *const *copies; /* in order; nullptr stands for an unconfigured cloud */
	size_t count;
	const struct uuid *segment;
	/* If set, one copy must supply all bytes, and match. If not, a copy resumes the one before. */
	const struct hash *checksum;
	const struct segment_ranges *lost; /* optional: zeroed instead of fetched */
};

/* Reads exactly SIZE bytes. */
[[nodiscard]] int fetch_bytes(const struct fetch *fetch, void *data, size_t size, uint64_t offset,
			      struct reterr *err);

/*
 * Passes bytes [*AT, END) to SINK, as far as the copies have them, and advances *AT. An error of
 * SINK ends the call and is returned. With a nullptr sink, only tests that the bytes are available.
 */
typedef int fetch_sink_fn(void *arg, struct slice bytes);
[[nodiscard]] int fetch_range(const struct fetch *fetch, uint64_t *at, uint64_t end,
			      fetch_sink_fn *sink, void *arg, struct reterr *err);

#endif
