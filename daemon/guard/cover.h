/* Keeps writes out of a mountpoint while no store is mounted there. */
#ifndef PROTOFS_DAEMON_GUARD_COVER_H
#define PROTOFS_DAEMON_GUARD_COVER_H

#include "base/attr.h"

/*
 * Mounts an empty, read-only tmpfs on DIRECTORY, unless that is read-only already. The cover stays
 * after the process has exited, until umount(8) removes it. -EPERM: it needs CAP_SYS_ADMIN.
 */
MUST_CHECK int cover_mountpoint(const char *directory);

#endif
