/*
 * The scrubber of a mount, and the commands of .ctl/scrub:
 *
 *    "repair UUID FROM TO"        restore the corrupt chunks of up to 1 MiB from a copy
 *    "done VERIFIED REPAIRED"     record a whole scrub, with these bytes
 */
#ifndef PROTOFS_FS_CTL_SCRUB_H
#define PROTOFS_FS_CTL_SCRUB_H

#include "fs/core/view.h"
#include "fs/scrub/scrubber.h"

/* Starts the scrubber for the current role of FS. */
[[nodiscard]] int ctl_scrub_start(struct fs *fs, struct scrubber **ret);
struct scrubber *ctl_scrubber_of(const struct fs *fs);
[[nodiscard]] int ctl_scrub_command(struct fs_request *request, const char *text);

#endif
