/* The rule by which a stopping daemon gives up on its bucket. */
#include "daemon/stop/stall.h"

#include "cloud/cloud.h"

void stall_init(struct stall *stall, uint64_t now_ms)
{
	*stall = (struct stall){.uploaded = UINT64_MAX, .moved_ms = now_ms, .busy_ms = now_ms};
}

bool stall_sample(struct stall *stall, const struct uploader_status *upload,
		  const struct block_store_status *remote, uint64_t now_ms)
{
	const uint64_t uploaded = upload->bytes_uploaded + upload->manifests;
	const bool arrived = uploaded != stall->uploaded;
	const bool failed = remote->failures != stall->failures;
	const bool waits = remote->moved_ms > 0 || remote->retrying > 0;

	stall->uploaded = uploaded;
	stall->failures = remote->failures;
	if (arrived)
		stall->failing_ms = 0;
	else if (failed && stall->failing_ms == 0)
		stall->failing_ms = now_ms;
	if (arrived || !waits)
		stall->moved_ms = now_ms;
	else if (remote->moved_ms > stall->moved_ms)
		stall->moved_ms = remote->moved_ms;
	if (arrived || waits || upload->in_flight > 0)
		stall->busy_ms = now_ms;

	if (upload->retry_ms > 0)
		return true;
	/* An attempt that fails moves bytes, too. */
	const bool fails = stall->failing_ms > 0 && remote->moved_ms == 0 && remote->retrying > 0;
	return now_ms >= stall->moved_ms + STALL_MS ||
	       (fails && now_ms >= stall->failing_ms + STALL_MS);
}
