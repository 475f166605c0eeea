/* Decides how long the uploader pauses between rounds. gather.h has the rules. */
#include "cloud/upload/gather.h"

constexpr int GAP_SHARE =
	4; /* a manifest's duration as a multiple of the wait for one more caller */
constexpr int LIMIT_SHARE = 2;  /* ... and of the whole pause */
constexpr int TOOK_MAX_MS = 64; /* a slower or retried manifest does not lengthen the pause */

void upload_gather_begin(struct upload_gather *gather, unsigned waiting, uint64_t now_ms,
			 uint64_t took_ms)
{
	if (took_ms > TOOK_MAX_MS)
		took_ms = TOOK_MAX_MS;
	gather->expected = waiting > 1 ? waiting : 0;
	gather->last_ms = now_ms;
	gather->gap_ms = took_ms / GAP_SHARE;
	gather->limit_ms = now_ms + took_ms / LIMIT_SHARE;
}

void upload_gather_join(struct upload_gather *gather, uint64_t now_ms)
{
	gather->joined++;
	gather->last_ms = now_ms;
}

uint64_t upload_gather_end_ms(const struct upload_gather *gather)
{
	const uint64_t quiet_ms = gather->last_ms + gather->gap_ms;

	if (gather->joined >= gather->expected)
		return 0;
	return quiet_ms < gather->limit_ms ? quiet_ms : gather->limit_ms;
}
