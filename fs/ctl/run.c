/* .ctl/run; see run.h. A handle is a program's ticket, or 0 for a reader. */
#include "fs/ctl/run.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/text/decimal.h"
#include "fs/core/core.h"
#include "process/run/run_lease.h"
#include "process/run/run_lock.h"
#include "process/run/tripwire.h"

int ctl_run_open(struct fs_request *request, int flags, struct opened *ret)
{
	ret->direct_io = true;
	ret->flushless = true;
	return open_changes(flags) ? programs_add(&request->fs->programs, &ret->handle) : 0;
}

static enum run_order order_for(struct fs *fs, uint64_t ticket)
{
	if (ticket != 0)
		return programs_order(&fs->programs, ticket);
	if (programs_may_start(&fs->programs))
		return RUN_ORDER_RUN;
	return !fs_only_reads(fs) && fs_is_fenced(fs) ? RUN_ORDER_FENCED : RUN_ORDER_WAIT;
}

int ctl_run_read(struct fs_request *request, uint64_t handle, int, void *data, size_t size,
		 uint64_t offset, struct slice *ret)
{
	struct run_lease *lease = request->fs->programs.lease;
	const char *line = offset == 0 ? run_order_line(order_for(request->fs, handle)) : "";

	if (offset == RUN_LEASE_OFFSET && handle != 0 && lease && size >= DECIMAL_SIZE)
		line = decimal_format(run_lease_relay_ms(lease), data);
	const size_t length = strlen(line);
	*ret = (struct slice){.data = (const uint8_t *)line, .size = size < length ? size : length};
	return 0;
}

int ctl_run_write(struct fs_request *request, uint64_t, int, const void *data, size_t size,
		  uint64_t)
{
	const struct slice written = {.data = data, .size = size};

	request_block(request);
	if (tripwire_is_request(written))
		return programs_add_tripwire(&request->fs->programs, written,
					     fuse_session_fd(request->fs->session));
	if (run_lock_is_held(fs_options(request->fs)->mountpoint) > 0)
		return 0;
	return reterr_set(
		&request->err, -ENOLCK,
		"`protofs run` and this daemon do not share a readable directory above the "
		"mountpoint, so the next daemon could not wait for the program to end");
}

void ctl_run_release(struct fs_request *request, uint64_t handle, int)
{
	if (handle != 0)
		programs_remove(&request->fs->programs, handle);
}

bool ctl_run_resume(struct fs_request *, int)
{
	return true;
}

/* ---- .ctl/supervisors ------------------------------------------------------------------------ */

int ctl_run_show_clock(struct fs_request *request, struct buf *out)
{
	const struct run_lease *lease = request->fs->programs.lease;

	return lease && lease->directory >= 0 ? buf_printf(out, "%" PRIu64 "\n", clock_now_ms())
					      : 0;
}

int ctl_run_hear(struct fs_request *request, const char *text)
{
	const int r = programs_hear(&request->fs->programs, text);

	if (r != -ENOSPC)
		return r;
	return reterr_set(
		&request->err, r,
		"health and handovers cover only %d commands of `protofs run`: combine some",
		RUN_COMMANDS_MAX);
}
