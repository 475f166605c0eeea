/*
 * Reads requests from /dev/fuse and hands them to libfuse. The reply to INIT is our own, so a mount
 * has the same capabilities with every version of libfuse.
 */
#ifndef PROTOFS_FS_FUSE_CONNECTION_H
#define PROTOFS_FS_FUSE_CONNECTION_H

#include <stdint.h>

#include "fs/fuse/version.h"

/*
 * Marks frames that a cancelled thread never returns from. AddressSanitizer would leave their stack
 * poisoned.
 */
#define CANCELLED_FRAME [[gnu::no_sanitize("address")]]

struct connection {
	struct fuse_session *session;
	/*
	 * The session outlives its workers, and its descriptor is non-blocking. Files change unknown
	 * to the kernel, which therefore checks mtime and size before each read.
	 */
	bool changes_role;
	bool serves_ranges;   /* likewise for the locks of fcntl(2) */
	bool caches_symlinks; /* the kernel reads the target of a node only once */
	bool maps_ids;        /* allows id-mapped mounts, and most requests then name no user */
	uint64_t read_ahead_size;
	uint32_t write_size_max;
	uint16_t background_max, congestion_threshold;
};

/*
 * Waits for a request, and returns its size, or 0 after an unmount. -EAGAIN: call again. Allocates
 * REQUEST->mem if that is nullptr. The thread can be cancelled during the wait, and not afterwards.
 */
[[nodiscard]] int connection_receive(const struct connection *connection, struct fuse_buf *request);

/* Calls the operation for REQUEST. Fails only if the kernel refuses the reply to INIT. */
[[nodiscard]] int connection_serve(const struct connection *connection, struct fuse_buf *request);

#endif
