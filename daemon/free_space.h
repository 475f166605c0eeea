/* Waits for room on a disk that was full. */
#ifndef PROTOFS_DAEMON_FREE_SPACE_H
#define PROTOFS_DAEMON_FREE_SPACE_H

#include "base/attr.h"

struct room_watch;

/*
 * A thread calls RETRY once: when the disk of PATH has gained free space, or after five minutes, as a quota can be raised without
 * a sign. PATH is borrowed until room_watch_stop. -ENOMEM, -EAGAIN.
 */
MUST_CHECK int room_watch_start(const char *path, void (*retry)(void), struct room_watch **ret);
/* Accepts NULL. RETRY is not called afterwards. */
void room_watch_stop(struct room_watch *watch);

#endif
