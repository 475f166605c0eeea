/* What a mount needs of its cluster for the setting writers=any. */
#ifndef PROTOFS_FS_SHARING_H
#define PROTOFS_FS_SHARING_H

#include <protofs/request.h>

#include "fs/fs.h"

/* Extends fs_options.cluster, which always points to the first field of one. All take cluster.arg. */
struct fs_sharing {
	struct fs_cluster cluster;
	bool (*is_shared)(void *arg); /* writers=any is in force; does not block */
	/* Asked once, as the mount begins: whether it sends updates, which the cluster then reports. */
	bool (*begin_sharing)(void *arg);
	/* As cluster_has_read_lease, cluster_await_read_lease and cluster_arrivals. */
	bool (*has_lease)(void *arg);
	int (*await_lease)(void *arg, const struct remote_caller *caller, uint64_t wait_ms);
	uint64_t (*arrivals)(void *arg);
	/* As cluster_read_lease_end and cluster_prepare_acks. */
	uint64_t (*lease_end)(void *arg);
	void (*prepare_acks)(void *arg, void (*prepare)(void *mount), void *mount);
	bool (*is_silent)(void *arg, uint32_t node); /* as cluster_is_silent */
	/* As cluster_ask_for_holds, cluster_report_holds and cluster_omit_held. */
	uint64_t (*ask_for_holds)(void *arg);
	int (*report_holds)(void *arg, uint64_t round, const uint64_t *inodes, size_t count,
			    const struct remote_caller *caller, uint64_t *ret_round);
	int (*omit_held)(void *arg, uint64_t *inodes, size_t *count);
	/* As cluster_serve_updates and cluster_send_update. */
	void (*serve_updates)(void *arg, update_serve_fn *serve, void *server);
	int (*send_update)(void *arg, struct slice bytes, const struct remote_caller *caller,
			   struct update_reply *ret);
	struct remote_keeper *majority;     /* as cluster_barrier */
	bool (*syncs_to_bucket)(void *arg); /* durability=cloud is in force; does not block */
	bool (*is_stopping)(void *arg);     /* asked as a role ends: no other will follow */
};

static inline const struct fs_sharing *fs_sharing_of(const struct fs_cluster *cluster)
{
	return (const struct fs_sharing *)cluster;
}

#endif
