/*
 * The driver and a supervisor exchange JSON objects, one a packet, over the socket DIR/socket.
 * A supervisor serves one connection at a time, and answers each request.
 *
 *   "request"  its other members                 effect
 *   status                                       none
 *   start      task, label, args, host, secret,  starts protofs in place of any earlier process
 *              with_key, encrypts, identity,
 *              captures, limit_ms
 *   limit      limit_ms                          sets a deadline, which ends with the connection
 *   stop       task, limit_ms                    sends SIGTERM once, and sets a deadline
 *   finish                                       kills the process, and forgets it after the reply
 *   exit                                         exits, instead of a reply
 *
 * A reply has "task", a number that only the driver interprets, or 0 without a process. Once the
 * process has ended, it also has "message", "output" and, unless the process was killed, "status".
 * After the process has repaired its store, one reply has "repaired".
 *
 * A driver adopts the supervisors of earlier versions. So members may be added, but never changed.
 */
#ifndef PROTOFS_CSI_SUPERVISOR_PROTOCOL_H
#define PROTOFS_CSI_SUPERVISOR_PROTOCOL_H

#include "base/text/json_writer.h"
#include "process/json_reader.h"

constexpr int PROTOCOL_PACKET_MAX = 32 << 10;

/* Creates DIR and the socket, and returns its descriptor. -EADDRINUSE a supervisor listens there. */
[[nodiscard]] int protocol_listen(const char *dir);
/* Removes the socket, and DIR if it is empty then. */
void protocol_remove(const char *dir);

/* The rest return -ESRCH if the peer is gone, and -EAGAIN if a supervisor is silent for 20 s. */

/* Returns a descriptor. */
[[nodiscard]] int protocol_connect(const char *dir);
/* Closes the object that W has written into its buffer, and sends it. */
[[nodiscard]] int protocol_send(int fd, struct json_writer *w);
[[nodiscard]] int protocol_receive(int fd, yajl_val *ret);

#endif
