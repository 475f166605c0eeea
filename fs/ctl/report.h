/* Collects the status report of a mount from its tree, engine, uploader and cluster. */
#ifndef PROTOFS_FS_CTL_REPORT_H
#define PROTOFS_FS_CTL_REPORT_H

#include "status/status.h"

struct fs;

/* Fills all of RET but the growth rate and the scrub. Never waits for the network. Any thread. */
void ctl_report(struct fs *fs, struct status_report *ret);

#endif
