/*
 * Adds kernel features that libfuse 3.14 lacks, by rewriting the requests and replies of a mount:
 *
 *  - O_TMPFILE comes as a CREATE whose name is PROTOCOL_NO_NAME.
 *  - STATX, which carries birth times, arrives as a GETATTR for which protocol_is_statx() is true.
 *  - The kernel asks only once for security.capability, and not before each write (FUSE_HANDLE_KILLPRIV_V2).
 *  - A lookup that waits does not delay others in its directory (FUSE_PARALLEL_DIROPS).
 */
#ifndef PROTOFS_FS_FUSE_PROTOCOL_H
#define PROTOFS_FS_FUSE_PROTOCOL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>

/* Not a valid file name. */
#define PROTOCOL_NO_NAME "/"

/* Per-session state, initially zero. */
struct protocol {
	atomic_uint_least64_t init; /* the unique id of the INIT request */
	atomic_uint flags;          /* the capabilities that INIT offered */
};

ssize_t protocol_read(struct protocol *protocol, int fd, void *data, size_t size);
/*
 * Like protocol_read(), for a session that outlives its workers and whose FD is non-blocking.
 * Cancellation in read(2) could lose a request and hang its caller, so this function disables
 * cancellation before it reads.
 */
ssize_t protocol_read_whole(struct protocol *protocol, int fd, void *data, size_t size);
ssize_t protocol_write(struct protocol *protocol, int fd, struct iovec *iov, int count);

/* Returns the size of REQUEST if it is idempotent and can be served again, or else 0. */
size_t protocol_repeatable(const void *request);

/* The reply to STATX (FUSE 7.39). The protocol lays its attributes out as statx(2) does. */
struct protocol_statx {
	uint64_t valid_s;
	uint32_t valid_ns, flags;
	uint64_t spare[2];
	struct statx attr;
};

bool protocol_is_statx(const void *request);
/* BIRTH is zero if unknown. The kernel may cache the reply for TIMEOUT seconds. */
struct protocol_statx protocol_statx_of(const struct stat *attr, struct timespec birth,
					double timeout);

#endif
