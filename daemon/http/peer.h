/* Identifies the user at the other end of a TCP connection within this network namespace. */
#ifndef PROTOFS_DAEMON_HTTP_PEER_H
#define PROTOFS_DAEMON_HTTP_PEER_H

#include <sys/types.h>

/* Sets RET to the owner of the socket that CONNECTION leads to. -ENOENT it is elsewhere, or closed. */
[[nodiscard]] int peer_user(int connection, uid_t *ret);

#endif
