/*
 * The file `rootlog/newest`: a copy of a recent record, for the repair. It is written off the commit
 * path, so after a crash it may lag.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/rootlog/state.h"

int root_log_read_newest(struct disk *disk, struct root_log_entry *ret)
{
	void *bytes;
	size_t size;

	int r = disk_read_file(disk, ROOT_LOG_NEWEST_PATH, ROOT_LOG_RECORD_SIZE, &bytes, &size);
	if (r < 0)
		return r;
	r = root_log_decode((struct slice){.data = bytes, .size = size}, ret);
	free(bytes);
	return r == 0 && ret->lost ? -EBADMSG : r;
}

void root_log_copy_newest(struct root_log *log)
{
	uint8_t bytes[ROOT_LOG_RECORD_SIZE];
	struct root_log_entry copy;

	mutex_lock(&log->lock);
	const struct root_log_entry last = log->last;
	mutex_unlock(&log->lock);
	if (log->read_only || last.record.root.seq == 0 || hash_equal(&log->copied, &last.self))
		return;
	(void)root_log_encode(&last.record, &last.previous, bytes);
	if ((root_log_read_newest(log->disk, &copy) == 0 && hash_equal(&copy.self, &last.self)) ||
	    disk_replace_file(log->disk, ROOT_LOG_DIR, ROOT_LOG_NEWEST_PATH, bytes,
			      sizeof(bytes)) == 0)
		log->copied = last.self;
}

uint64_t root_log_expected(const struct root_log *log, bool crashed, uint64_t *ret_time_ns)
{
	const bool may_lag = crashed || log->kept_lost;

	*ret_time_ns = log->kept.acknowledged_ns;
	return may_lag && (log->end_damaged || log->file_count == 0) ? UINT64_MAX
								     : log->kept.acknowledged;
}
