/*
 * Adds kernel features that libfuse 3.14 lacks, by rewriting requests and encoding replies:
 *
 *  - O_TMPFILE comes as a CREATE whose name is PROTOCOL_NO_NAME.
 *  - STATX, which carries birth times, arrives as a GETATTR for which protocol_is_statx() is true.
 *  - SYNCFS comes as an FSYNCDIR of the top directory with PROTOCOL_SYNCFS_HANDLE.
 *  - The extended SETXATTR comes as a plain one.
 *  - An open can spare its file the FLUSH at each close.
 *  - The kernel can be told to drop the unused names of a node.
 */
#ifndef PROTOFS_FS_FUSE_PROTOCOL_H
#define PROTOFS_FS_FUSE_PROTOCOL_H

#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "fs/fuse/version.h"

/* Not a valid file name. */
constexpr char PROTOCOL_NO_NAME[] = "/";
/* No open directory has this handle. */
constexpr uint64_t PROTOCOL_SYNCFS_HANDLE = UINT64_MAX;

/* Rewrites REQUEST in place, before libfuse sees it. Returns its new size. LONG_SETXATTR: SETXATTR_EXT was negotiated. */
size_t protocol_translate(void *request, bool long_setxattr);

/*
 * Whether the kernel has found that the caller of REQUEST may keep set-id bits. False for nullptr, and
 * for a request without such a verdict. That of a SETXATTR needs SETXATTR_EXT.
 */
bool protocol_keeps_setid(const void *request);

struct protocol_open {
	uint64_t handle;
	bool direct_io, keep_cache, cache_readdir, flushless;
};

/* Like fuse_reply_open() and fuse_reply_create(). */
int protocol_reply_open(fuse_req_t req, const struct protocol_open *file);
int protocol_reply_create(fuse_req_t req, const struct fuse_entry_param *entry,
			  const struct protocol_open *file);

/* Drops the cached names of node ID that nothing uses. No effect before Linux 6.18. */
void protocol_prune(struct fuse_session *session, uint64_t id);

/* Returns the size of REQUEST if it is idempotent and can be served again, or else 0. */
size_t protocol_repeatable(const void *request);
size_t protocol_size(const void *request);
/* Whether the caller of REQUEST can be within execve(2), which closes files. So can that of nullptr. */
bool protocol_may_execute(const void *request);
uint64_t protocol_unique(const void *request); /* the kernel's id for it */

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
