/*
 * A thread that watches the FUSE device while no worker reads it.
 *
 * Most blocking operations, such as the fsync of a lone writer, end before another request arrives.
 * Waking a replacement for each costs more than the request itself. Arming the standby wakes nobody.
 */
#ifndef PROTOFS_FS_FUSE_STANDBY_H
#define PROTOFS_FS_FUSE_STANDBY_H

struct standby;

/* Starts the thread, unarmed. It calls ON_REQUEST, possibly just after standby_disarm(). -errno. */
[[nodiscard]] int standby_start(int device, void (*on_request)(void *arg), void *arg,
				struct standby **ret);
void standby_stop(struct standby *standby); /* joins the thread; accepts nullptr */

/*
 * Requests one call of ON_REQUEST, as soon as the device has a request or has failed. The caller
 * serializes these two functions, and calls them in turn. -errno.
 */
[[nodiscard]] int standby_arm(struct standby *standby);
void standby_disarm(struct standby *standby);

#endif
