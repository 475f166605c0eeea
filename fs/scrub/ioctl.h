/* The ioctls behind `protofs scrub`. To all but root and the mount's owner, they give ENOTTY. */
#ifndef PROTOFS_FS_SCRUB_IOCTL_H
#define PROTOFS_FS_SCRUB_IOCTL_H

#include <sys/ioctl.h>

#include "base/model/bucket_check.h"
#include "engine/damage.h"

/* See scrub_step(). */
struct scrub_step {
	struct segment_range range;
	uint32_t remote; /* also verify the bytes that only the bucket has */
	int32_t result;
	struct engine_scrubbed found;
	struct reterr why; /* of the failure, or of the first corrupt chunk */
};

struct scrub_bucket {
	struct uuid id; /* the caller's choice */
	uint32_t deep;
	int32_t result;
	uint64_t done, total;
	struct cloud_check_result counts;
	struct reterr why;
	char findings[8192]; /* lines that no earlier call has returned */
};

#define SCRUB_STEP _IOWR(0xb7, 0x7a, struct scrub_step)
/* Checks the whole bucket. It pauses while FINDINGS is full, so another thread must poll its ID. */
#define SCRUB_BUCKET_RUN _IOWR(0xb7, 0x7b, struct scrub_bucket)
#define SCRUB_BUCKET_POLL _IOWR(0xb7, 0x7c, struct scrub_bucket)

#endif
