/* The protocol shim: rewrites requests and replies between /dev/fuse and libfuse. */
#include "fs/fuse/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { OPCODE_STATX = 52 };

/*
 * A thread cancelled in read(2) does not unwind this frame, which would confuse AddressSanitizer.
 */
__attribute__((no_sanitize("address"))) ssize_t protocol_read(struct protocol *protocol, int fd,
							      void *data, size_t size)
{
	struct fuse_in_header *header = data;
	ssize_t got = read(fd, data, size);

	/* Also an unmount. libfuse would print this one, and leak if it is cancelled meanwhile. */
	if (got < 0 && errno == ECONNABORTED)
		errno = ENODEV;
	if (got < (ssize_t)sizeof(*header))
		return got;
	if (header->opcode == FUSE_TMPFILE) {
		header->opcode = FUSE_CREATE;
	} else if (header->opcode == OPCODE_STATX) {
		/* Its arguments begin like those of GETATTR, whose padding takes the mark. */
		struct fuse_getattr_in *getattr = (void *)(header + 1);
		header->opcode = FUSE_GETATTR;
		getattr->dummy = OPCODE_STATX;
	} else if (header->opcode == FUSE_INIT &&
		   got >= (ssize_t)(sizeof(*header) + sizeof(struct fuse_init_in))) {
		const struct fuse_init_in *init = (const void *)(header + 1);
		atomic_store(&protocol->flags, init->flags);
		atomic_store(&protocol->init, header->unique);
	}
	return got;
}

__attribute__((no_sanitize("address"))) ssize_t protocol_read_whole(struct protocol *protocol,
								    int fd, void *data, size_t size)
{
	struct pollfd device = {.fd = fd, .events = POLLIN};
	int state;

	if (poll(&device, 1, -1) < 0)
		return -1;
	(void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
	return protocol_read(protocol, fd, data, size); /* EAGAIN: another thread was faster */
}

ssize_t protocol_write(struct protocol *protocol, int fd, struct iovec *iov, int count)
{
	const struct fuse_out_header *header = iov[0].iov_base;

	if (header->unique && header->unique == atomic_load(&protocol->init) &&
	    header->error == 0 && count > 1 && iov[1].iov_len >= FUSE_COMPAT_22_INIT_OUT_SIZE) {
		const uint32_t offered = atomic_load(&protocol->flags);
		struct fuse_init_out *init = iov[1].iov_base;
		if (offered & FUSE_HANDLE_KILLPRIV_V2)
			init->flags &= ~(uint32_t)FUSE_HANDLE_KILLPRIV;
		init->flags |= offered & (FUSE_HANDLE_KILLPRIV_V2 | FUSE_PARALLEL_DIROPS);
	}
	return writev(fd, iov, count);
}

size_t protocol_repeatable(const void *request)
{
	const struct fuse_in_header *header = request;
	const struct fuse_open_in *open = (const void *)(header + 1);

	switch (header->opcode) {
	case FUSE_OPEN:
		return (open->flags & (O_ACCMODE | O_TRUNC)) == O_RDONLY ? header->len : 0;
	case FUSE_LOOKUP:
	case FUSE_GETATTR:
	case FUSE_READLINK:
	case FUSE_READ:
	case FUSE_LSEEK:
	case FUSE_OPENDIR:
	case FUSE_READDIR:
	case FUSE_READDIRPLUS:
	case FUSE_GETXATTR:
	case FUSE_LISTXATTR:
	case FUSE_SETLK:
	case FUSE_SETLKW:
		return header->len;
	default:
		return 0;
	}
}

bool protocol_is_statx(const void *request)
{
	const struct fuse_in_header *header = request;
	return header && header->opcode == FUSE_GETATTR &&
	       ((const struct fuse_getattr_in *)(header + 1))->dummy == OPCODE_STATX;
}

static struct statx_timestamp timestamp_of(struct timespec time)
{
	return (struct statx_timestamp){.tv_sec = time.tv_sec, .tv_nsec = (uint32_t)time.tv_nsec};
}

struct protocol_statx protocol_statx_of(const struct stat *attr, struct timespec birth,
					double timeout)
{
	const uint64_t timeout_ms = (uint64_t)(timeout * 1000);
	const struct statx extended = {
		.stx_mask = STATX_BASIC_STATS | (birth.tv_sec ? STATX_BTIME : 0),
		.stx_blksize = (uint32_t)attr->st_blksize,
		.stx_nlink = (uint32_t)attr->st_nlink,
		.stx_uid = attr->st_uid,
		.stx_gid = attr->st_gid,
		.stx_mode = (uint16_t)attr->st_mode,
		.stx_ino = attr->st_ino,
		.stx_size = (uint64_t)attr->st_size,
		.stx_blocks = (uint64_t)attr->st_blocks,
		.stx_atime = timestamp_of(attr->st_atim),
		.stx_btime = timestamp_of(birth),
		.stx_ctime = timestamp_of(attr->st_ctim),
		.stx_mtime = timestamp_of(attr->st_mtim),
		.stx_rdev_major = major(attr->st_rdev),
		.stx_rdev_minor = minor(attr->st_rdev),
	};
	return (struct protocol_statx){.valid_s = timeout_ms / 1000,
				       .valid_ns = (uint32_t)(timeout_ms % 1000 * 1000000),
				       .attr = extended};
}
