/*
 * The modifications that every cluster member accepts: appends to segments, atoms and roots. A
 * standalone mount or a leader applies them to its engine. A follower forwards them, and returns
 * once its replica shows the result.
 *
 * Each function behaves like the engine function named. On a follower, call request_block() or
 * request_block_unrepeatable() first.
 */
#ifndef PROTOFS_FS_CORE_CLUSTER_CHANGE_H
#define PROTOFS_FS_CORE_CLUSTER_CHANGE_H

#include "engine/engine.h"
#include "fs/core/view.h"

/* engine_check_writable */
[[nodiscard]] int change_check(struct fs_request *request);

/* engine_segment_check. It calls request_block() itself. */
[[nodiscard]] int change_check_segment(struct fs_request *request, struct engine_segment *segment);

/* engine_segment_append_at, of 1 MiB at most. OFFSET can be CHANGE_AT_END. */
constexpr uint64_t CHANGE_AT_END = UINT64_MAX;
[[nodiscard]] int change_append(struct fs_request *request, struct engine_segment *segment,
				uint64_t offset, const void *data, size_t size);

/* engine_append_from, of an atom of the log. */
[[nodiscard]] int change_append_atom(struct fs_request *request, uint8_t format, uint64_t size,
				     engine_source_fn *read, void *arg, struct engine_pointer *ret);

/* The same on a store that is no follower. */
[[nodiscard]] int change_append_here(struct engine *engine, uint8_t format, uint64_t size,
				     engine_source_fn *read, void *arg, struct engine_pointer *ret);

/* engine_commit_for, and engine_sync_for if SEGMENT is nullptr. */
[[nodiscard]] int change_commit(struct fs_request *request, struct engine_segment *segment,
				uint64_t length);

/*
 * engine_root_publish_for. While a local process holds the cluster's root lock,
 * ENGINE_ROOT_EXPECT_ANY means the last root that this process saw. -ENOLCK a newer root exists.
 */
[[nodiscard]] int change_publish(struct fs_request *request, uint64_t expected,
				 const struct engine_pointer *pointer, struct slice payload);

/* Waits until this member shows every root whose publication has returned on any member. -EROFS no leader answers. */
[[nodiscard]] int change_await_root(struct fs_request *request);

#endif
