/* Receives the kernel's requests, and negotiates capabilities. */
#include "fs/fuse/connection.h"

#include <errno.h>
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "fs/fuse/protocol.h"

constexpr int PROTOCOL_MINOR = 31;     /* as in libfuse 3.10; later features do not depend on it */
constexpr int HEADERS_SIZE_MAX = 4096; /* what precedes the data of a write */
constexpr int INIT2_ALLOW_IDMAP = 1 << (40 - 32);

/* The id of no request. It is even, because odd ids belong to interrupts. */
constexpr uint64_t UNIQUE_UNUSED = UINT64_MAX - 1;

CANCELLED_FRAME static int device_read(const struct connection *connection, void *data, size_t size)
{
	struct pollfd device = {.fd = fuse_session_fd(connection->session), .events = POLLIN};
	int state, r = 0;

	pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &state);
	if (connection->changes_role) {
		/* Cancellation in read(2) could lose a request, and hang its caller. */
		r = poll(&device, 1, -1) < 0 ? -errno : 0;
		pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	}
	if (r == 0) {
		const ssize_t got = read(device.fd, data, size);
		r = got < 0 ? -errno : (int)got;
	}
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	return r;
}

CANCELLED_FRAME int connection_receive(const struct connection *connection,
				       struct fuse_buf *request)
{
	const size_t size = (size_t)connection->write_size_max + HEADERS_SIZE_MAX;

	if (!request->mem)
		request->mem = malloc(size);
	if (!request->mem)
		return -ENOMEM;
	int r = device_read(connection, request->mem, size);
	/* This also keeps libfuse quiet about replies that can no longer be sent. */
	if (r == -ENODEV || r == -ECONNABORTED)
		fuse_session_exit(connection->session);
	if (fuse_session_exited(connection->session))
		return 0;
	if (r == -EINTR || r == -ENOENT) /* ENOENT: the caller was interrupted */
		return -EAGAIN;
	if (r < (int)sizeof(struct fuse_in_header))
		return r < 0 ? r : -EIO;
	request->size = protocol_translate(request->mem, connection->maps_ids);
	return r;
}

/*
 * With HANDLE_KILLPRIV_V2, the kernel asks for security.capability once, not before each write. With
 * SETXATTR_EXT, it says whether an ACL clears the set-gid bit.
 *
 * Some capabilities are left out on purpose. Files that change by another path use direct_io instead
 * of invalidation: with EXPLICIT_INVAL_DATA their new tail would read as zeros. ASYNC_DIO would
 * reorder appends to a segment, and makes reads uninterruptible.
 */
static uint32_t capabilities_wanted(const struct connection *connection)
{
	return FUSE_ASYNC_READ | FUSE_ATOMIC_O_TRUNC | FUSE_EXPORT_SUPPORT | FUSE_BIG_WRITES |
	       FUSE_DONT_MASK | FUSE_DO_READDIRPLUS | FUSE_READDIRPLUS_AUTO | FUSE_PARALLEL_DIROPS |
	       FUSE_POSIX_ACL | FUSE_MAX_PAGES | FUSE_HANDLE_KILLPRIV_V2 | FUSE_FLOCK_LOCKS |
	       (connection->changes_role ? FUSE_AUTO_INVAL_DATA : 0U) |
	       (connection->caches_symlinks ? FUSE_CACHE_SYMLINKS : 0U) |
	       (connection->maps_ids ? FUSE_SETXATTR_EXT : 0U) |
	       (connection->serves_ranges ? FUSE_POSIX_LOCKS : 0U);
}

/* Before Linux 5.17, OFFER ends after its field FLAGS. */
static struct fuse_init_out terms_for(const struct connection *connection,
				      const struct fuse_init_in *offer)
{
	struct fuse_init_out terms = {
		.major = FUSE_KERNEL_VERSION,
		.minor = PROTOCOL_MINOR,
		.max_readahead = connection->read_ahead_size < offer->max_readahead
					 ? (uint32_t)connection->read_ahead_size
					 : offer->max_readahead,
		.flags = offer->flags & capabilities_wanted(connection),
		.max_background = connection->background_max,
		.congestion_threshold = connection->congestion_threshold,
		.max_write = connection->write_size_max,
		.time_gran = 1,
		.max_pages = (uint16_t)(connection->write_size_max / (uint32_t)getpagesize()),
	};
	uint32_t wanted2 = connection->maps_ids ? INIT2_ALLOW_IDMAP : 0U;

	/* Drafts of the protocol gave this flag another bit, so only the kernel's headers are trusted. */
#ifdef FUSE_HAS_SYNCFS
	wanted2 |= (uint32_t)(FUSE_HAS_SYNCFS >> 32);
#endif
	if (wanted2 && offer->flags & FUSE_INIT_EXT) {
		terms.flags |= FUSE_INIT_EXT;
		terms.flags2 = offer->flags2 & wanted2;
	}
	return terms;
}

/*
 * libfuse serves nothing until it has answered an INIT. It gets one that offers nothing, so that it
 * expects no extension, under an id for which the kernel discards the reply. The kernel sends no
 * other request until our reply follows.
 */
static int negotiate(const struct connection *connection, struct fuse_buf *request)
{
	struct fuse_in_header *header = request->mem;
	struct fuse_init_in *offer = (void *)(header + 1);
	struct fuse_init_out terms = terms_for(connection, offer);
	struct fuse_out_header reply = {.unique = header->unique};

	header->unique = UNIQUE_UNUSED;
	offer->flags = 0;
	fuse_session_process_buf(connection->session, request);

	reply.error = fuse_session_exited(connection->session) ? -EPROTO : 0;
	const struct iovec parts[] = {{&reply, sizeof(reply)},
				      {&terms, reply.error ? 0 : sizeof(terms)}};
	reply.len = (uint32_t)(parts[0].iov_len + parts[1].iov_len);
	/* ENOENT follows an unmount, which the next read reports. */
	if (writev(fuse_session_fd(connection->session), parts, 2) < 0 && errno != ENOENT)
		return -errno;
	return 0;
}

int connection_serve(const struct connection *connection, struct fuse_buf *request)
{
	const struct fuse_in_header *header = request->mem;

	if (header->opcode == FUSE_INIT)
		return negotiate(connection, request);
	fuse_session_process_buf(connection->session, request);
	return 0;
}
