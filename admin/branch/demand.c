/* Asks the daemon whether the rest of a branch fits; see demand.h. */
#include "admin/branch/demand.h"

#include <errno.h>

#include "fs/core/bulk.h"

constexpr int QUOTA_UNIT = 4096;
constexpr int NAME_DISK_BYTES = 256; /* a low estimate of a file's metadata */
/* A check is due after this much. */
constexpr int STEP_NAMES = 64;
constexpr int STEP_BYTES = 256 << 10;

uint64_t demand_bytes_of(const struct stat *st)
{
	return ((uint64_t)st->st_blocks * S_BLKSIZE + QUOTA_UNIT - 1) / QUOTA_UNIT * QUOTA_UNIT;
}

int demand_check(struct demand *demand)
{
	const struct bulk_need need = {.quota_bytes = demand->bytes,
				       .disk_bytes = demand->names * NAME_DISK_BYTES};

	demand->checked_names = demand->names;
	demand->checked_bytes = demand->bytes;
	if (ioctl(demand->directory, BULK_CHECK, &need) == 0)
		return 0;
	return errno == ENOTTY || errno == ENOSYS ? 0 /* another kind of filesystem */ : -errno;
}

int demand_reduce(struct demand *demand, uint64_t names, uint64_t bytes)
{
	demand->names -= names < demand->names ? names : demand->names;
	demand->bytes -= bytes < demand->bytes ? bytes : demand->bytes;
	const bool is_due = demand->checked_names - demand->names >= STEP_NAMES ||
			    demand->checked_bytes - demand->bytes >= STEP_BYTES;
	return is_due ? demand_check(demand) : 0;
}
