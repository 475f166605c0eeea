/*
 * A member's part in adding a bucket to its running cluster (cluster/admin/bucket.h).
 *
 *    NONE --SAVE--> SAVED --USE--> WANTED --the next role--> USED
 *                     +---------- any other new role ---------^
 *
 * A member that is mounted with a bucket begins in USED.
 */
#ifndef PROTOFS_DAEMON_CLUSTER_NEW_BUCKET_H
#define PROTOFS_DAEMON_CLUSTER_NEW_BUCKET_H

#include "base/buf.h"
#include "base/lock.h"
#include "cluster/cluster.h"
#include "store/config/settings.h"

enum new_bucket_state { NEW_BUCKET_NONE, NEW_BUCKET_SAVED, NEW_BUCKET_WANTED, NEW_BUCKET_USED };

/* What joining members inherit, as in struct cluster_options. */
struct inherited_settings {
	struct buf plain, shared;
};

/* Must outlive the cluster. */
struct new_bucket {
	const char *store, *mountpoint;
	const struct uuid *cluster;
	bool has_uploaded; /* before this mount */

	struct mutex lock;
	enum new_bucket_state state;
	struct settings *settings; /* the daemon's; only the main thread reads them without LOCK */
	struct settings saved;     /* from SAVED on; the cluster borrows its URL */
	struct inherited_settings inherited; /* likewise */
};

[[nodiscard]] int inherited_settings_print(const struct settings *settings,
					   struct inherited_settings *ret, struct reterr *err);
void inherited_settings_done(struct inherited_settings *inherited);

/* As cluster_options.add_bucket. TEXT has lines of cloud.conf. */
[[nodiscard]] int new_bucket_step(struct new_bucket *bucket, struct cluster *cluster,
				  enum cluster_bucket_step step, struct slice text,
				  struct reterr *err);
/* The main thread, while no engine is open: gives the daemon's settings a saved bucket. Returns 1 if so. -ENOMEM. */
[[nodiscard]] int new_bucket_apply(struct new_bucket *bucket);
void new_bucket_done(struct new_bucket *bucket);

#endif
