/*
 * Reads for the uploader and for replication. While either listens (engine_listen_as), an engine that
 * is not a follower's keeps its last commits in memory for them; part/recent.h has the rules.
 *
 * Such a read returns the bytes that were written. It proves nothing about the copy on the disk.
 */
#ifndef PROTOFS_ENGINE_SHIP_H
#define PROTOFS_ENGINE_SHIP_H

#include "engine/engine.h"

/* For engine_read(), without ENGINE_READ_DISK: prefers that memory to a local part's file. */
constexpr int ENGINE_READ_RECENT = 1 << 26;

/* Whether the byte at OFFSET is in that memory now. */
bool engine_is_recent(struct engine_segment *segment, uint64_t offset);
/* Like engine_frames(), and reads headers with ENGINE_READ_RECENT. */
[[nodiscard]] int engine_recent_frames(struct engine *e, struct engine_segment *segment,
				       uint64_t from, struct engine_frame *frames, size_t count,
				       size_t *ret);

#endif
