/*
 * The kernel's flags of the mount that the daemon must implement: access times, sync and dirsync.
 * FUSE does not report them, and a remount can change them, so they are read from the mount table.
 */
#ifndef PROTOFS_FS_CORE_MOUNT_FLAGS_H
#define PROTOFS_FS_CORE_MOUNT_FLAGS_H

#include <sys/mount.h>
#include <sys/types.h>

struct fs;
struct mount_flags;

/* OPTIONS are those that FUSE mounts with, or nullptr. */
[[nodiscard]] int mount_flags_new(const char *options, struct mount_flags **ret);
void mount_flags_free(struct mount_flags *flags); /* accepts nullptr */

/*
 * Adds flags that libfuse cannot mount with, before requests are served. Only root can put them
 * into the mount table. For other users they are in effect without appearing there.
 */
void mount_flags_add(struct mount_flags *flags, const char *mountpoint, unsigned long added);

/* While IMPLIES(FS) is true, the flags include MS_DIRSYNC. Call it before requests are served. */
void mount_flags_imply_dirsync(struct mount_flags *flags, bool (*implies)(const struct fs *fs),
			       const struct fs *fs);

/*
 * Returns the MS_* flags of the mount of DEVICE. While the table does not show it, as after a lazy
 * unmount, these are the last known flags and MS_NOATIME. Any thread.
 */
unsigned long mount_flags_get(struct mount_flags *flags, dev_t device);
/* The same without an implied MS_DIRSYNC. */
unsigned long mount_flags_given(struct mount_flags *flags, dev_t device);

#endif
