/* Runs an operation of fs/call/call.h in the daemon. */
#ifndef PROTOFS_FS_CORE_REQUEST_CALL_H
#define PROTOFS_FS_CORE_REQUEST_CALL_H

#include "fs/call/call.h"
#include "fs/core/view.h"

/* Blocks as the row says, and sets CALL's error to that of REQUEST. The caller has checked the permission. */
[[nodiscard]] int request_call(struct fs_request *request, struct call *call);
/* Whether this is a follower, whose request_call() has the leader run the rows with CALL_IF_LEADER. */
bool request_forwards_calls(const struct fs_request *request);

#endif
