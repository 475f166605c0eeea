/*
 * Delivers signals, and the callbacks of the engine and the cluster, to the state machine and to
 * the filesystem that is being served. Callbacks run on any thread, do not block, and ignore ARG.
 */
#ifndef PROTOFS_DAEMON_STATE_NOTIFY_H
#define PROTOFS_DAEMON_STATE_NOTIFY_H

#include <stdint.h>

#include "base/reterr.h"

struct fs;

/* Makes FS the recipient, and delivers the queued reports. nullptr: reports go to the log. */
void notify_set_fs(struct fs *fs);
/* Queues the next few reports until notify_set_fs(), so that they reach .ctl/errors. */
void notify_queue_reports(void);

/* Callbacks: a background error; the engine must be reopened; replicated data has arrived. */
void notify_report(void *arg, const struct reterr *event);
void notify_reopen(void *arg);
void notify_replicated(void *arg);

/* Blocks SIGTERM, SIGINT and SIGHUP in this thread and in the threads that it starts. */
void notify_block_signals(void);
/* Lets these signals stop the filesystem. In the FOREGROUND, nohup(1) is respected. */
void notify_handle_signals(bool foreground);
/* Sleeps while signals are blocked. False: the daemon is stopping. */
[[nodiscard]] bool notify_sleep(uint64_t wait_ms);
/* Whether a SIGTERM or SIGINT has been taken. */
bool notify_signalled(void);
/* Whether a second SIGTERM or SIGINT has arrived. For any thread that blocks the signals. */
bool notify_signalled_again(void);

#endif
