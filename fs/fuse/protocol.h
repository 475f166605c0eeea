/*
 * What the kernel can do and libfuse 3.14 does not know. A mount's requests and replies pass through here:
 *
 *  - O_TMPFILE comes as a CREATE whose name is PROTOCOL_NO_NAME.
 *  - STATX, which carries birth times, arrives as a GETATTR for which protocol_is_statx() is true.
 *  - The kernel asks only once for security.capability, and not before each write (FUSE_HANDLE_KILLPRIV_V2).
 */
#ifndef PROTOFS_FS_FUSE_PROTOCOL_H
#define PROTOFS_FS_FUSE_PROTOCOL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>

/* No file can have it. */
#define PROTOCOL_NO_NAME "/"

/* Of a session; zeroed is new. */
struct protocol {
	atomic_uint_least64_t init; /* the number of the request INIT */
	atomic_uint flags;          /* that came with it */
};

ssize_t protocol_read(struct protocol *protocol, int fd, void *data, size_t size);
/*
 * The same for a mount that outlives its threads, whose FD has O_NONBLOCK. A thread that is cancelled in read(2) may have got a
 * request, and its caller would wait for ever. Here it can be cancelled only before; it must enable that again afterwards.
 */
ssize_t protocol_read_whole(struct protocol *protocol, int fd, void *data, size_t size);
ssize_t protocol_write(struct protocol *protocol, int fd, struct iovec *iov, int count);

/* The size of REQUEST if it changes nothing, or only a lock, so that it can be served once more; else 0. */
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
