/*
 * The extended attributes of segments, atoms and roots, and of the mount's top directory. All are
 * read-only text:
 *
 *   user.protofs.format   atoms and roots: raw, json, msgpack, small-file, unknown
 *   user.protofs.pointer  atoms and roots: <uuid>/<offset>; segments: <uuid>
 *   user.protofs.xxh3     XXH3-128 as 32 hex digits: of an atom's payload, of a root's text; of a segment, the sum of its
 *                         per-MiB sums (16 bytes each, in order), as far as it is durable
 *   user.protofs.durable  "local=N quorum=N cloud=N": how many bytes, counted from the first one, have reached this
 *                         disk, a majority of the peers' disks, the cloud. Of an atom and the atom of a root the
 *                         frame's bytes count; of a root they are in the cloud when the root itself is
 *   user.protofs.state    segments: volatile, open, sealed, damaged; atoms: open, sealed; roots: published, dangling
 *   user.protofs.store    the top directory: the UUID of the store
 *
 *   user.protofs.files.FROM-TO  segments: which ordinary files have bytes there (not listed)
 *   user.protofs.root           space/: the store's UUID and, if there is a root, its pointer and the number of
 *                               the oldest root. In a cluster it waits for the newest root of any member (not listed)
 *   user.protofs.swap_root      space_root.lock: setting it to "NEW OLD" publishes NEW if the root is OLD (write-only)
 *   user.protofs.appended       records: 1 if a program has the name open for appending, else 0 (not listed)
 *   user.protofs.used_by        ordinary files, with writers=any: see locks_find_user() (not listed)
 *   user.protofs.shared_locks   the top directory: 1 if locks on regular files exclude all members
 *   user.protofs.contents       ordinary files, also in snapshots: see tree/equality.h (not listed)
 *   user.protofs.version        every node, since a bind mount may show any: the daemon's version (not listed)
 *   user.protofs.encrypted      the top directory: 1 if the store encrypts its bucket, else 0 (not listed)
 *   user.protofs.force_owner    the top directory: 1 if the mount has that option, else 0 (not listed)
 *   user.protofs.layout         the top directory: see base/model/layout.h (not listed)
 *   user.protofs.lineage        the top directory: see base/model/lineage.h (not listed)
 *   user.protofs.confirmed      the top directory of a member: see cluster_confirm() (not listed)
 *   user.protofs.bookmark.after.N  the top directory: each read adds one; see base/model/bookmark.h (not listed)
 *   user.protofs.bookmark.N     the top directory: 1 if the store has the bookmark N, else 0 (not listed)
 *
 * .ctl/ answers for the top directory too. The kernel admits only the mount's owner there.
 * Any other name is -ENODATA at once: the kernel asks for security.capability at every write.
 */
#ifndef PROTOFS_FS_CORE_FILES_XATTR_H
#define PROTOFS_FS_CORE_FILES_XATTR_H

#include "fs/core/view.h"

constexpr char XATTR_APPENDED[] = "user.protofs.appended";
constexpr char XATTR_USED_BY[] = "user.protofs.used_by";

struct engine_root;

/*
 * Whether NAME is one of these. Copying tools set them on the copy, which is accepted and ignored.
 */
bool xattr_is_ours(const char *name);
/* Whether NAME is in a namespace that Linux defines. */
bool xattr_is_supported(const char *name);

/* For struct view's getxattr and listxattr. They may block. */
[[nodiscard]] int xattr_segment(struct fs_request *request, struct engine_segment *segment,
				const char *name, struct buf *ret);
[[nodiscard]] int xattr_segment_list(struct fs_request *request, struct buf *ret);

/* For the frame that starts at OFFSET. */
[[nodiscard]] int xattr_atom(struct fs_request *request, struct engine_segment *segment,
			     uint64_t offset, const char *name, struct buf *ret);
[[nodiscard]] int xattr_atom_list(struct fs_request *request, struct buf *ret);

/* TEXT is what the root's file holds. */
[[nodiscard]] int xattr_root(struct fs_request *request, const struct engine_root *root,
			     struct slice text, const char *name, struct buf *ret);
[[nodiscard]] int xattr_root_list(struct buf *ret);

[[nodiscard]] int xattr_top(struct fs_request *request, const char *name, struct buf *ret);
[[nodiscard]] int xattr_top_list(struct buf *ret);

/* The attribute that every node has. -ENODATA for any other NAME. */
[[nodiscard]] int xattr_of_daemon(const char *name, struct buf *ret);

#endif
