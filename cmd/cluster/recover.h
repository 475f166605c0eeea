/*
 * `cluster start --recover ID`: makes STORE the first member of a cluster that replaces the cluster ID.
 * The caller has established that no peer has a store. The new cluster has a new ID, which also goes
 * into the bucket, so the option never works twice.
 */
#ifndef PROTOFS_CMD_CLUSTER_RECOVER_H
#define PROTOFS_CMD_CLUSTER_RECOVER_H

#include <limits.h>

#include "cluster/admin/membership.h"
#include "cmd/common/key_args.h"

struct recovery {
	struct uuid id; /* zero: the option was not given */
	const char *store;
	const struct key_args *keys;

	/* Set by recovery_init(). */
	bool survivor; /* STORE is a member of the cluster ID; otherwise it is blank */
	struct settings settings;
	struct etcd_settings etcd; /* of the new cluster */
	char clone[PATH_MAX];      /* STORE.recovering-ID */
	char aside[PATH_MAX];      /* STORE.replaced-ID */

	struct reterr rejected; /* why the passphrase does not open the bucket, or code 0 */
	bool resumes;           /* CLONE has taken the bucket over already */
};

/* SURVIVOR is nullptr if STORE is blank. GIVEN and ETCD are those of the command line. */
[[nodiscard]] int recovery_init(struct recovery *recovery, const struct identity *survivor,
				const struct settings *given, const struct etcd_settings *etcd,
				struct reterr *err);
void recovery_done(struct recovery *recovery);

/* Whether recovery_check() will prompt and fork. No other thread may then be at work. */
bool recovery_needs_key(const struct recovery *recovery);
/* Writes nothing. -EAGAIN: the bucket is not known to be that of the cluster ID; ERR has the advice. */
[[nodiscard]] int recovery_check(struct recovery *recovery, struct reterr *err);
/* After recovery_check(). ADDRESSES are the member's. Repeat both after an error or a crash. */
[[nodiscard]] int recovery_run(struct recovery *recovery, const struct identity *addresses,
			       struct reterr *err);

#endif
