/*
 * The pods that have a shared volume on this node. Each use is a file in the run directory, whose
 * name is the KEY of its target's lock. Like the mounts, these outlive the driver, but no reboot.
 */
#ifndef PROTOFS_CSI_SHARED_USES_H
#define PROTOFS_CSI_SHARED_USES_H

#include "base/thread/periodic.h"
#include "csi/config.h"
#include "csi/kube/objects.h"
#include "process/mountinfo.h"

[[nodiscard]] int uses_add(const struct csi_config *config, const char *key, const char *target,
			   const struct kube_pod *pod, struct reterr *err);
/* Also succeeds if there is no such use. */
[[nodiscard]] int uses_remove(const struct csi_config *config, const char *key, struct reterr *err);

enum use_state {
	USE_UNMOUNTED,
	USE_MOUNTED,
	USE_LOST, /* the target shows a mount that the member has left */
};

/* Returns the state of TARGET, or -errno. Unless it is unmounted, sets RET. Asks no daemon. */
[[nodiscard]] int uses_state(const struct csi_config *config, const char *target,
			     struct mountinfo *ret, struct reterr *err);

/* A thread that deletes each pod whose mount is lost, since a running container never sees a new one. */
struct uses_watch {
	const struct csi_config *config; /* the caller sets it, and zeroes the rest */
	struct kube *kube;
	struct periodic *thread;
};

[[nodiscard]] int uses_watch_start(struct uses_watch *watch, struct reterr *err);
/* Also after a failed start. */
void uses_watch_stop(struct uses_watch *watch);

#endif
