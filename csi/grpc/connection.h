/* A client's HTTP/2 session. Only the server's thread uses it, and it never blocks. */
#ifndef PROTOFS_CSI_GRPC_CONNECTION_H
#define PROTOFS_CSI_GRPC_CONNECTION_H

#include <poll.h>

#include "csi/grpc/call.h"

struct connection;

/* Owns the non-blocking socket FD, also after a failure. -ENOMEM. */
[[nodiscard]] int connection_open(int fd, struct call_pool *pool, struct connection **ret);
/* Abandons its calls. */
void connection_close(struct connection *connection);

/* What to wait for. Lowers *WAKE_MS to the earliest deadline, by clock_now_ms(). */
struct pollfd connection_poll(const struct connection *connection, uint64_t *wake_ms);
/* Reads if REVENTS allows, answers calls that are done or late, and writes. False: close it. */
[[nodiscard]] bool connection_serve(struct connection *connection, short revents);

#endif
