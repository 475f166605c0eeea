/* The option `claim`: the steps before the mount, which wait until the bucket names this store. */
#ifndef PROTOFS_CMD_MOUNT_MOUNT_CLAIM_H
#define PROTOFS_CMD_MOUNT_MOUNT_CLAIM_H

#include "base/attr.h"
#include "base/reterr.h"

struct mount;

/* Once `store` is set: -EINVAL the claim's options conflict with others, or with the store. */
MUST_CHECK int mount_claim_check(const struct mount *mount, struct reterr *err);

/*
 * Repeats STEP while the bucket is held or unreachable, until claim_timeout. Returns its last result:
 * -EUSERS another store holds the bucket. The process must be single-threaded.
 */
typedef int mount_claim_fn(struct mount *mount, struct reterr *err);
MUST_CHECK int mount_claim_await(struct mount *mount, mount_claim_fn *step, struct reterr *err);

/* The option `repair`, before anything else reads the store. The later steps judge damage that remains. */
MUST_CHECK int mount_claim_repair(struct mount *mount, struct reterr *err);

/* The last such step, for a store that exists. The daemon then has the bucket confirm its session. */
MUST_CHECK int mount_claim_try(struct mount *mount, struct reterr *err);

/* With take_over instead: replaces an unused clone that cannot catch up, as a claim would. */
MUST_CHECK int mount_claim_prepare_take_over(struct mount *mount, struct reterr *err);

#endif
