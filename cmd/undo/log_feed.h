/* `protofs log --follow` and `--after`: the journal as a change feed of paths. */
#ifndef PROTOFS_CMD_UNDO_LOG_FEED_H
#define PROTOFS_CMD_UNDO_LOG_FEED_H

#include "admin/history/subject.h"

/* AFTER is a cursor, "start", "now", or nullptr for "now". Logs any error, and returns the exit code. */
int log_feed(const struct subject *subject, const char *after, bool follow, bool json);

#endif
