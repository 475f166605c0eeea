/*
 * With writers=any, sends the update of a request (client.h), in order with the buffered writes
 * (buffers.h). Each function fails as the change does, or as client_update().
 */
#ifndef PROTOFS_FS_SHARED_SEND_H
#define PROTOFS_FS_SHARED_SEND_H

#include "fs/core/view.h"
#include "tree/update/apply.h"

[[nodiscard]] int send_update(struct fs_request *request, const struct update *update,
			      struct update_result *ret);
/* An UPDATE_WRITE through the open file with HANDLE and FLAGS. It may stay in a buffer. */
[[nodiscard]] int send_write(struct fs_request *request, uint64_t handle, int flags,
			     const struct update *write);

#endif
