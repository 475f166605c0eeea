/* Queries of /etc/fstab, or of the file that LIBMOUNT_FSTAB names. An unreadable one has no lines. */
#ifndef PROTOFS_PROCESS_FSTAB_H
#define PROTOFS_PROCESS_FSTAB_H

#include "base/reterr.h"

struct fstab_line {
	bool netdev;    /* it has _netdev */
	bool for_users; /* ordinary users may mount it */
};

/* Finds the line that mounts protofs at the canonical MOUNTPOINT. */
bool fstab_find(const char *mountpoint, struct fstab_line *ret);

/* -ENODEV: the canonical PATH belongs on a filesystem of fstab that is not mounted. */
[[nodiscard]] int fstab_check_mounted(const char *path, struct reterr *err);

#endif
