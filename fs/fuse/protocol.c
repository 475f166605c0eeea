/* The protocol shim: requests and replies that not every version of libfuse knows. */
#include "fs/fuse/protocol.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <stddef.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/invariant.h"

constexpr int OPCODE_STATX = 52; /* the headers of Linux 6.1 lack it */

/* Moves the two new fields behind the value, where libfuse does not look. */
static void shorten_setxattr(struct fuse_in_header *header)
{
	const size_t plain = offsetof(struct fuse_setxattr_in, setxattr_flags);
	char added[2 * sizeof(uint32_t)];
	char *at = (char *)(header + 1) + plain;
	const size_t rest = header->len - sizeof(*header) - sizeof(struct fuse_setxattr_in);

	memcpy(added, at, sizeof(added));
	memmove(at, at + sizeof(added), rest);
	memcpy(at + rest, added, sizeof(added));
}

bool protocol_keeps_setid(const void *request)
{
	const struct fuse_in_header *header = request;
	uint32_t flags;

	if (!header)
		return false;
	const void *in = header + 1;
	switch (header->opcode) {
	case FUSE_WRITE:
		return !(((const struct fuse_write_in *)in)->write_flags & FUSE_WRITE_KILL_SUIDGID);
	case FUSE_SETATTR:
		return !(((const struct fuse_setattr_in *)in)->valid & FATTR_KILL_SUIDGID);
	case FUSE_OPEN:
		return !(((const struct fuse_open_in *)in)->open_flags & FUSE_OPEN_KILL_SUIDGID);
	case FUSE_SETXATTR:
		memcpy(&flags, (const char *)request + header->len - 2 * sizeof(flags),
		       sizeof(flags));
		return !(flags & FUSE_SETXATTR_ACL_KILL_SGID);
	default:
		return false;
	}
}

size_t protocol_translate(void *request, bool long_setxattr)
{
	struct fuse_in_header *header = request;

	if (header->opcode == FUSE_SETXATTR && long_setxattr) {
		shorten_setxattr(header);
	} else if (header->opcode == FUSE_TMPFILE) {
		header->opcode = FUSE_CREATE;
	} else if (header->opcode == FUSE_SYNCFS) {
		struct fuse_fsync_in *fsync = (void *)(header + 1);
		header->opcode = FUSE_FSYNCDIR;
		header->len = sizeof(*header) + sizeof(*fsync);
		*fsync = (struct fuse_fsync_in){.fh = PROTOCOL_SYNCFS_HANDLE};
	} else if (header->opcode == OPCODE_STATX) {
		/* Its arguments begin like those of GETATTR, whose padding takes the mark. */
		struct fuse_getattr_in *getattr = (void *)(header + 1);
		header->opcode = FUSE_GETATTR;
		getattr->dummy = OPCODE_STATX;
	}
	return header->len;
}

static struct fuse_open_out open_out_of(const struct protocol_open *file)
{
	return (struct fuse_open_out){
		.fh = file->handle,
		.open_flags = (file->direct_io ? FOPEN_DIRECT_IO : 0U) |
			      (file->keep_cache ? FOPEN_KEEP_CACHE : 0U) |
			      (file->cache_readdir ? FOPEN_CACHE_DIR : 0U) |
			      (file->flushless ? FOPEN_NOFLUSH : 0U),
	};
}

int protocol_reply_open(fuse_req_t req, const struct protocol_open *file)
{
	const struct fuse_open_out reply = open_out_of(file);

	return fuse_reply_buf(req, (const char *)&reply, sizeof(reply));
}

int protocol_reply_create(fuse_req_t req, const struct fuse_entry_param *entry,
			  const struct protocol_open *file)
{
	const struct fuse_open_out opened = open_out_of(file);
	alignas(struct fuse_direntplus) char reply[sizeof(struct fuse_direntplus)];

	/* This reply begins like an entry of READDIRPLUS, which libfuse can encode. */
	const size_t size = fuse_add_direntry_plus(req, reply, sizeof(reply), "", entry, 0);
	invariant(size == sizeof(reply));
	memcpy(reply + sizeof(struct fuse_entry_out), &opened, sizeof(opened));
	return fuse_reply_buf(req, reply, sizeof(struct fuse_entry_out) + sizeof(opened));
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
	case FUSE_GETLK:
	case FUSE_SETLK:
	case FUSE_SETLKW:
		return header->len;
	default:
		return 0;
	}
}

size_t protocol_size(const void *request)
{
	return ((const struct fuse_in_header *)request)->len;
}

bool protocol_may_execute(const void *request)
{
	const struct fuse_in_header *header = request;

	return !header || header->opcode == FUSE_FLUSH || header->opcode == FUSE_RELEASE;
}

uint64_t protocol_unique(const void *request)
{
	return ((const struct fuse_in_header *)request)->unique;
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

void protocol_prune(struct fuse_session *session, uint64_t id)
{
	constexpr int NOTIFY_PRUNE = 9; /* FUSE 7.45 */
	const struct {
		struct fuse_out_header header;
		uint32_t count, padding;
		uint64_t spare, id;
	} notice = {.header = {.len = sizeof(notice), .error = NOTIFY_PRUNE}, .count = 1, .id = id};

	(void)!write(fuse_session_fd(session), &notice, sizeof(notice));
}
