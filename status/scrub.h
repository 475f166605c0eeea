/* The section of a status report on known damage and on the scrub. */
#ifndef PROTOFS_STATUS_SCRUB_H
#define PROTOFS_STATUS_SCRUB_H

#include <stdint.h>

#include "base/buf.h"

struct json_writer;

struct scrub_result {
	uint64_t verified, repaired, corrupt; /* bytes */
	uint64_t skipped;                     /* bytes, after errors that are not corruption */
	uint64_t bad_blocks;                  /* of the bucket */
};

struct scrub_status {
	uint64_t corrupt_bytes, lost_bytes; /* known now; see engine/damage.h */
	uint64_t ended_ns;                  /* of the last scrub; 0: there was none */
	struct scrub_result last;
	uint64_t due_ns; /* of the next or the running one; 0: none is scheduled */
	bool in_progress;
	uint64_t progress_bytes;
};

[[nodiscard]] int scrub_as_text(const struct scrub_status *status, struct buf *out);
/* Writes members of the open map. */
void scrub_as_json(const struct scrub_status *status, struct json_writer *w);
[[nodiscard]] int scrub_as_metrics(const struct scrub_status *status, struct buf *out);

#endif
