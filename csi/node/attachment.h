/*
 * A volume on this node: its record, and the one process that its supervisor runs. All functions
 * need the volume's lock, except attachment_close() and attachment_report().
 */
#ifndef PROTOFS_CSI_NODE_ATTACHMENT_H
#define PROTOFS_CSI_NODE_ATTACHMENT_H

#include "base/lock.h"
#include "csi/node/launcher.h"
#include "csi/node/probe.h"
#include "csi/node/stores.h"

constexpr int ATTACHMENT_POLL_MS = 10;
/* For a claim or a release. The next attempt goes on where this one was killed. */
constexpr int ATTACHMENT_ATTEMPT_MS = 3600 * 1000;

/* Supervisors keep these numbers across an upgrade of the driver: only append. */
enum attachment_task {
	TASK_NONE,
	TASK_SERVING,   /* `protofs mount` */
	TASK_STOPPING,  /* the same after SIGTERM */
	TASK_RELEASING, /* `protofs release` */
	TASK_ASKING,    /* the command of attachment_run() */
};

struct attachment_report {
	uint64_t targets[RECORD_USES_MAX]; /* the hashes of the paths at which pods have the volume */
	size_t target_count;
	struct statvfs usage;
	struct conditions conditions;
	uint64_t time_ms;
	bool released;
};

struct attachment {
	const struct csi_config *config;
	const struct kube *kube; /* nullptr outside a cluster */
	struct volume volume;    /* only its key; a thread locks a copy */
	struct store_paths paths;
	struct periodic *watcher;
	struct attachment *next; /* under the node's lock */

	/* under the volume's lock */
	struct record record;
	enum attachment_task task;
	struct remote remote;
	struct launcher launcher;
	struct probe probe;
	struct reterr trouble;               /* why the mount was lost, or the release has failed */
	uint64_t idle_since_ms;              /* of TASK_NONE */
	unsigned failures;                   /* of this release */
	uint64_t retry_ms;                   /* the time of its next attempt */
	bool launch_failed;                  /* it has reported a supervisor that cannot start */
	char told_reason[PROBE_REASON_SIZE]; /* of the last event about the health */
	uint64_t told_ms;                    /* its time, or 0 */

	struct mutex lock;
	struct attachment_report report; /* under LOCK, since a hung daemon blocks the other */
};

/* Loads the record, and adopts a running supervisor. POD_TEMPLATE is borrowed, and may be nullptr. */
[[nodiscard]] int attachment_open(const struct csi_config *config, const struct kube *kube,
				  yajl_val pod_template, const struct volume *volume,
				  struct attachment **ret, struct reterr *err);
/* The supervisor and its process go on. */
void attachment_close(struct attachment *a);

[[nodiscard]] int attachment_move(struct attachment *a, enum record_state state,
				  struct reterr *err);
/* As record_add() and record_remove(). */
[[nodiscard]] int attachment_add_use(struct attachment *a, const struct record_use *use,
				     struct reterr *err);
[[nodiscard]] int attachment_remove_use(struct attachment *a, const struct record_use *use,
					struct reterr *err);
void attachment_report(struct attachment *a, struct attachment_report *ret);
bool attachment_report_has(const struct attachment_report *report, const char *target);
/* Logs, and posts an event about POD or, if that is nullptr, about the node. */
[[gnu::format(printf, 4, 5)]] void attachment_tell(const struct attachment *a,
						   const struct kube_pod *pod, const char *reason,
						   const char *format, ...);

/* Adds the volume's Secret and holder to COMMAND, and starts it. Errors: launcher_start(). */
[[nodiscard]] int attachment_start(struct attachment *a, enum attachment_task task,
				   struct csi_command command, struct reterr *err);
/* As command_run(), but under the supervisor. ARG is the attachment. */
[[nodiscard]] int attachment_run(void *arg, struct csi_command command, struct reterr *err);
/* Asks the daemon, if one serves, to upload, release and exit. */
void attachment_stop(struct attachment *a);
/* As remote_finish(). */
int attachment_finish(struct attachment *a, struct reterr *why);
/* Notices that the daemon of a published volume has ended. */
[[nodiscard]] int attachment_check(struct attachment *a, struct reterr *err);

/* Both need TASK_SERVING, and update A->probe. */
[[nodiscard]] int attachment_probe(struct attachment *a, struct reterr *err);
[[nodiscard]] int attachment_set_quota(struct attachment *a, const struct grpc_call *call,
				       uint64_t quota, struct reterr *err);

/* watch.c: looks after a volume between calls. Each volume has its own thread, so none delays another. */

/* attachment_close() ends it. */
[[nodiscard]] int watch_start(struct attachment *a, struct reterr *err);

#endif
