/*
 * Makes the kernel kill a process group before a daemon's death fails any request on its mount.
 *
 * A tripwire is a socket pair. The daemon holds the *anchor*, and the command's reaper holds the
 * *trigger*, which sends SIGKILL when the anchor is closed. The anchor has a copy of /dev/fuse in its
 * receive queue. The kernel signals the peer of a closed socket before it purges that queue, so the
 * connection cannot end before the signal is pending. The trigger gives no access to /dev/fuse.
 *
 * FUSE carries no descriptors, so the daemon sends the trigger to a temporary datagram socket:
 *
 *    supervisor --- .ctl/run: "tripwire " PLACE NAME SECRET ---> daemon
 *               <------------ SECRET and the trigger -----------
 *
 * NAME and SECRET are random UUIDs. PLACE is '@' for an abstract socket. Between network namespaces
 * it is '/', for a socket in the directory above the mountpoint.
 */
#ifndef PROTOFS_PROCESS_RUN_TRIPWIRE_H
#define PROTOFS_PROCESS_RUN_TRIPWIRE_H

#include "base/slice.h"

/*
 * Asks through ORDERS, an open .ctl/run, and returns the trigger. The process must have one thread.
 * -EHOSTUNREACH: the daemon cannot reach either socket; -EPROTO: it has sent no trigger; or the write's error.
 */
[[nodiscard]] int tripwire_request(int orders, const char *mountpoint);
/* Aims TRIGGER at the process group that the caller leads. -EPIPE: its peer is closed already. */
[[nodiscard]] int tripwire_arm(int trigger);

bool tripwire_is_request(struct slice written);
/* Answers REQUEST without blocking, and returns the anchor. -EINVAL; -EHOSTUNREACH. */
[[nodiscard]] int tripwire_send(struct slice request, const char *mountpoint, int fuse);

/* Whether the peer of END is closed. */
bool tripwire_is_cut(int end);

#endif
