/*
 * The scrubber of a mount, and what commands up to version 0.7.0 use: the ioctls of fs/scrub/ioctl.h, and .ctl/scrub.
 *
 *    "repair UUID FROM TO"        restore the corrupt chunks of up to 1 MiB from a copy, for older commands
 *    "done VERIFIED REPAIRED"     record a whole scrub, with these bytes
 */
#ifndef PROTOFS_FS_CTL_SCRUB_H
#define PROTOFS_FS_CTL_SCRUB_H

#include "base/lock.h"
#include "fs/core/view.h"
#include "fs/scrub/scrubber.h"

/* Starts the scrubber for the current role of FS. */
[[nodiscard]] int ctl_scrub_start(struct fs *fs, struct scrubber **ret);
struct scrubber *ctl_scrubber_of(const struct fs *fs);
[[nodiscard]] int ctl_scrub_command(struct fs_request *request, const char *text);

/* The running checks of the bucket. */
struct ctl_checks {
	struct mutex lock; /* a leaf; guards the list, and the progress and findings of each */
	struct ctl_check *first;
};

struct ctl_checks *ctl_checks_of(const struct fs *fs);
/* CALL is the argument of COMMAND, and becomes the reply. */
[[nodiscard]] int ctl_scrub_ioctl(struct fs_request *request, unsigned command, void *call);

#endif
