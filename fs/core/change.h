/*
 * The changes that programs can make on any member of a cluster: bytes of segments, atoms, and roots. Alone or as the writer, a
 * mount makes them with its engine. As a follower it asks the writer, and returns when its own copy shows the result.
 *
 * Each is like the engine's function that it names, after request_block() or request_leave() on a follower.
 */
#ifndef PROTOFS_FS_CORE_CHANGE_H
#define PROTOFS_FS_CORE_CHANGE_H

#include "engine/engine.h"
#include "fs/core/view.h"

/* engine_check_writable */
MUST_CHECK int change_check(struct fs_request *request);

/* engine_segment_check. It calls request_block() itself. */
MUST_CHECK int change_check_segment(struct fs_request *request, struct engine_segment *segment);

/* engine_segment_append_at, of 1 MiB at most. OFFSET can be CHANGE_AT_END. */
#define CHANGE_AT_END UINT64_MAX
MUST_CHECK int change_append(struct fs_request *request, struct engine_segment *segment,
			     uint64_t offset, const void *data, size_t size);

/* engine_append_from, of an atom of the log. */
MUST_CHECK int change_append_atom(struct fs_request *request, uint8_t format, uint64_t size,
				  engine_source_fn *read, void *arg, struct engine_pointer *ret);

/* engine_commit_for, and engine_sync_for if SEGMENT is NULL. */
MUST_CHECK int change_commit(struct fs_request *request, struct engine_segment *segment,
			     uint64_t length);

/*
 * engine_root_publish_for. While somebody here has a cluster's root lock, ENGINE_ROOT_EXPECT_ANY stands for the root that he
 * knows: -ENOLCK there is a newer one.
 */
MUST_CHECK int change_publish(struct fs_request *request, uint64_t expected,
			      const struct engine_pointer *pointer, struct slice payload);

#endif
