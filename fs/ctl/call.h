/* .ctl/call and queries: the daemon's end of fs/call/wire.h. */
#ifndef PROTOFS_FS_CTL_CALL_H
#define PROTOFS_FS_CTL_CALL_H

#include "fs/call/wire.h"
#include "fs/core/handle_list.h"
#include "fs/core/view.h"

/* call_host.c: what operations need of a mount. The site's argument is the request. */
extern const struct call_host ctl_call_host;
/* Whether the caller was interrupted, or an unmount or a role change waits for its worker. */
bool ctl_call_is_cancelled(const struct fs_request *request);

/* The open calls of this role, and their destructor. */
typedef int ctl_call_check_fn(struct fs_request *request, enum call_permission permission);

void ctl_call_free(struct handle_link *link);

/* Unlisted, since no program can use it as a file. */
extern const struct view view_ctl_call;

/* Serves FRAME, which becomes the reply. MAY_CHANGE decides on CALL_IF_LEADER. */
[[nodiscard]] int ctl_call_serve(struct fs_request *request, uint64_t handle,
				 ctl_call_check_fn *may_change, struct call_frame *frame);
/* Serves QUERY, which becomes the reply. Its result is -EBADF unless the node is the one that its row names. */
void ctl_call_query(struct fs_request *request, struct call_query *query);

/* -ENOSYS: the caller is newer, and uses an operation or an argument that this version lacks. */
[[nodiscard]] int ctl_call_find(const char *name, const uint8_t params[static CALL_PARAMS_MAX],
				enum call_id *ret);

#endif
