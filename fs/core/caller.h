/*
 * What the caller of a request may do, beyond what the kernel has checked.
 *
 * With the option idmap, the kernel sends the caller's ids only with a request that creates a file,
 * and CALLER_UNKNOWN otherwise. An unknown caller is never privileged. It can present the kernel's
 * verdict instead: a flag of the request, or a file of .ctl/ that the kernel has let it open.
 */
#ifndef PROTOFS_FS_CORE_CALLER_H
#define PROTOFS_FS_CORE_CALLER_H

#include "fs/core/view.h"
#include "fs/fuse/authors.h"
#include "tree/journal/journal.h"

#define CALLER_UNKNOWN ((uid_t)-1)

/* For matching requests to each other: the caller's user, or with idmap always CALLER_UNKNOWN. */
uid_t caller_user(const struct fs_request *request);

/*
 * Fills in the ids of an unknown caller from /proc. Only for an ioctl: its thread acts for itself,
 * and can neither end nor change its ids before the reply. -ESRCH: the daemon cannot see the thread.
 */
[[nodiscard]] int caller_identify(struct fs_request *request);

/* Whether the caller is known to be root or the mount's owner. */
bool caller_is_owner(const struct fs_request *request);

/* Whether the set-id bits survive this write, truncation or change of an ACL. */
bool caller_keeps_setid(const struct fs_request *request);

/* Whether the caller is known to be in the group that a file with the stored group GID shows. */
bool caller_in_group(const struct fs_request *request, gid_t gid);

/* Whether listxattr(2) shows the names in trusted.*. The kernel guards their values. */
bool caller_lists_trusted(const struct fs_request *request);

/* For the journal: the caller as the author of a change, and as a reader. */
void caller_describe(const struct fs_request *request, struct author_text *ret);
void caller_as_reader(const struct fs_request *request, struct journal_reader *ret);
/* The caller has opened INODE for reading and writing, and so may map it. */
void caller_note_open(const struct fs_request *request, uint64_t inode);

#endif
