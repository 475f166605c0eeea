/*
 * .ctl/run: the daemon's side of `protofs run`. process/run/programs.h has the rules.
 *
 *    read              the current order (enum run_order), as one line
 *    open for writing  registers a program until the last close; reads then give its orders,
 *                      or at RUN_LEASE_OFFSET the remaining time of the lease, if there is one
 *    write             a request of process/run/tripwire.h is answered; any other text
 *                      fails with ENOLCK unless this daemon sees the lock of process/run/run_lock.h
 *
 * These are the operations of its view.
 */
#ifndef PROTOFS_FS_CTL_RUN_H
#define PROTOFS_FS_CTL_RUN_H

#include "fs/core/view.h"

[[nodiscard]] int ctl_run_open(struct fs_request *request, int flags, struct opened *ret);
[[nodiscard]] int ctl_run_read(struct fs_request *request, uint64_t handle, int flags, void *data,
			       size_t size, uint64_t offset, struct slice *ret);
[[nodiscard]] int ctl_run_write(struct fs_request *request, uint64_t handle, int flags,
				const void *data, size_t size, uint64_t offset);
void ctl_run_release(struct fs_request *request, uint64_t handle, int flags);
bool ctl_run_resume(struct fs_request *request, int flags);

/* .ctl/supervisors reads as the clock of the lease, if there is one, and takes the reports of run_order.h. */
[[nodiscard]] int ctl_run_show_clock(struct fs_request *request, struct buf *out);
[[nodiscard]] int ctl_run_hear(struct fs_request *request, const char *text);

#endif
