/* The node's calls, and its list of attachments. An attachment is freed under its volume's lock. */
#include "csi/node/node.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/thread/periodic.h"
#include "csi/node/attachment.h"
#include "csi/node/bind.h"
#include "csi/node/publish.h"
#include "csi/node/release.h"
#include "csi/supervisor/supervisor.h"
#include "process/log.h"

/* Together below the kubelet's timeout of two minutes, so that it gets the reason. */
constexpr int LOCK_WAIT_MS = 20000;
constexpr int UNPUBLISH_WAIT_MS = 90000;

constexpr int SWEEPS_PER_INQUIRY = 12; /* an inquiry costs one request for each released store */

struct node {
	const struct csi_config *config;
	struct kube *kube;
	yajl_val pod_template; /* nullptr without --volume-pod */
	int state_lock;
	struct periodic *sweeper;
	unsigned sweeps; /* only the sweeper's */

	struct mutex lock;
	struct attachment *attachments; /* under LOCK; includes all that are not RELEASED */
};

/* ---- Attachments ----------------------------------------------------------------------------- */

static struct attachment **link_of(struct node *node, const struct volume *volume)
{
	struct attachment **link = &node->attachments;

	mutex_assert_held(&node->lock);
	while (*link && strcmp((*link)->volume.key, volume->key) != 0)
		link = &(*link)->next;
	return link;
}

/* Finds or opens the attachment of VOLUME, which is locked. */
static struct attachment *attach(struct node *node, const struct volume *volume, struct reterr *err)
{
	mutex_lock(&node->lock);
	struct attachment *a = *link_of(node, volume);
	mutex_unlock(&node->lock);

	if (a || attachment_open(node->config, node->kube, node->pod_template, volume, &a, err) < 0)
		return a;
	if (watch_start(a, err) < 0) {
		attachment_close(a);
		return nullptr;
	}
	mutex_lock(&node->lock);
	*link_of(node, volume) = a;
	mutex_unlock(&node->lock);
	return a;
}

/* Unlocks VOLUME, and frees its attachment if that is released. */
static void leave(struct node *node, struct volume *volume)
{
	mutex_lock(&node->lock);
	struct attachment **link = link_of(node, volume), *a = *link;
	const bool released = a && a->record.state == RECORD_RELEASED;
	if (released)
		*link = a->next;
	mutex_unlock(&node->lock);

	if (released)
		attachment_close(a);
	volume_unlock(volume);
}

/* Locks VOLUME until leave(). It waits, since the watcher takes that lock too. */
static int enter(struct node *node, struct grpc_call *call, struct volume *volume,
		 struct attachment **ret)
{
	const uint64_t deadline_ms = clock_now_ms() + LOCK_WAIT_MS;
	struct reterr err = {};

	while (!volume_trylock(volume)) {
		if (grpc_cancelled(call) || clock_now_ms() >= deadline_ms)
			return grpc_fail(
				call, GRPC_ABORTED,
				"the volume is still being mounted, checked or released: see the log of protofs-csi on node %s",
				node->config->host);
		clock_sleep_ms(ATTACHMENT_POLL_MS);
	}
	*ret = attach(node, volume, &err);
	if (*ret)
		return 0;
	volume_unlock(volume);
	return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
}

/* Gets the last report about the volume ID, without waiting for it. Returns 1 if there is one. */
static int find_report(struct node *node, struct grpc_call *call, const char *id,
		       struct volume *volume, struct attachment_report *report)
{
	const int r = volume_from_id(call, node->config, id, volume);
	if (r < 0)
		return r;
	mutex_lock(&node->lock);
	struct attachment *a = *link_of(node, volume);
	if (a)
		attachment_report(a, report);
	mutex_unlock(&node->lock);
	return a != nullptr;
}

/* The same for a volume that must be published at PATH. Returns 0. */
static int find_published(struct node *node, struct grpc_call *call, const char *id,
			  const char *path, struct volume *volume, struct attachment_report *report)
{
	if (!*path)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "volume_path is required");
	const int r = find_report(node, call, id, volume, report);
	if (r < 0)
		return r;
	if (r == 0 || !attachment_report_has(report, path))
		return grpc_fail(call, GRPC_NOT_FOUND, "the volume is not published at '%s'", path);
	return 0;
}

/* ---- Calls ----------------------------------------------------------------------------------- */

static int publish_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodePublishVolumeRequest *request = message;
	struct node *node = arg;
	struct attachment *a = nullptr;
	struct volume volume;
	struct order order;

	int r = order_parse(call, request, &order);
	if (r == 0)
		r = volume_from_id(call, node->config, request->volume_id, &volume);
	if (r == 0)
		r = enter(node, call, &volume, &a);
	if (!a)
		return r;
	r = publish_run(a, call, volume.url, &order);
	leave(node, &volume);
	return r;
}

/* Only the last pod releases the volume. A pod that was refused has no use to end. */
static int unpublish(struct attachment *a, const struct grpc_call *call, const char *target,
		     struct reterr *err)
{
	const struct record_use *use = record_find(&a->record, target);

	int r = bind_detach(target, err);
	if (r == 0 && use && a->record.first.next)
		r = attachment_remove_use(a, use, err);
	else if (r == 0 && (use || !*a->record.first.target))
		r = release_wait(a, call, UNPUBLISH_WAIT_MS, err);
	return r == 0 ? bind_remove_target(target, err) : r;
}

static int unpublish_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeUnpublishVolumeRequest *request = message;
	struct node *node = arg;
	struct attachment *a = nullptr;
	struct reterr err = {};
	struct volume volume;

	int r = order_check_target(call, request->target_path);
	if (r == 0)
		r = volume_from_id(call, node->config, request->volume_id, &volume);
	if (r == 0)
		r = enter(node, call, &volume, &a);
	if (!a)
		return r;
	r = unpublish(a, call, request->target_path, &err);
	leave(node, &volume);
	return r < 0 ? grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text) : 0;
}

/* Answers from the watcher's last probe. */
static int get_volume_stats(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeGetVolumeStatsRequest *request = message;
	struct attachment_report report = {};
	struct volume volume;

	const int r = find_published(arg, call, request->volume_id, request->volume_path, &volume,
				     &report);
	return r < 0 ? r : fields_reply_stats(call, &report.usage);
}

/* Likewise. All pods share the daemon, so the path does not matter, and a waiting pod gets an answer too. */
static int get_volume_health(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeGetVolumeHealthRequest *request = message;
	struct node *node = arg;
	const uint64_t late_ms =
		node->config->check_interval_ms + node->config->hang_timeout_ms / 4;
	struct attachment_report report = {};
	struct volume volume;

	const int r = find_report(node, call, request->volume_id, &volume, &report);
	if (r < 0)
		return r;
	if (r == 0 || report.released)
		return grpc_fail(call, GRPC_NOT_FOUND, "the volume is not on node %s",
				 node->config->host);
	if (report.target_count > 0 && clock_now_ms() - report.time_ms > late_ms &&
	    !conditions_inaccessible(&report.conditions))
		conditions_add(&report.conditions, "no_response", "the daemon does not respond");
	return conditions_reply(call, request->volume_id, &report.conditions);
}

/* Sets an equal quota again, since an earlier call may have ended before its upload. */
static int expand(struct attachment *a, struct grpc_call *call, uint64_t quota)
{
	Csi__NodeExpandVolumeResponse response = CSI__NODE_EXPAND_VOLUME_RESPONSE__INIT;
	struct reterr err = {};

	if (a->task != TASK_SERVING)
		return grpc_fail(call, GRPC_UNAVAILABLE, "the mount is lost: %s", a->trouble.text);
	if (attachment_probe(a, &err) < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	if (quota == 0 || quota < a->probe.quota)
		quota = a->probe.quota;
	else if (attachment_set_quota(a, call, quota, &err) < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	response.capacity_bytes = (int64_t)quota;
	return grpc_reply(call, &response.base);
}

static int expand_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeExpandVolumeRequest *request = message;
	struct node *node = arg;
	struct attachment *a = nullptr;
	struct attachment_report report;
	struct volume volume = {};
	uint64_t quota = 0;

	int r = find_published(node, call, request->volume_id, request->volume_path, &volume,
			       &report);
	if (r == 0)
		r = fields_quota(call, request->capacity_range, &quota);
	if (r == 0)
		r = enter(node, call, &volume, &a);
	if (!a)
		return r;
	r = expand(a, call, quota);
	leave(node, &volume);
	return r;
}

/* Without VOLUME_MOUNT_GROUP, the kubelet would change the mode of every file at each republish. */
static int get_capabilities(void *, struct grpc_call *call, const void *)
{
	static const int rpcs[] = {
		CSI__NODE__RPC__GET_VOLUME_STATS,         CSI__NODE__RPC__EXPAND_VOLUME,
		CSI__NODE__RPC__SINGLE_NODE_MULTI_WRITER, CSI__NODE__RPC__VOLUME_MOUNT_GROUP,
		CSI__NODE__RPC__GET_VOLUME_HEALTH,        0};

	return fields_reply_rpcs(call, rpcs);
}

static int get_info(void *arg, struct grpc_call *call, const void *)
{
	Csi__NodeGetInfoResponse response;
	const struct node *node = arg;

	csi__node_get_info_response__init(&response);
	response.node_id = grpc_text(node->config->host);
	return grpc_reply(call, &response.base);
}

#define SERVICE "/csi.v1.Node/Node"

const struct grpc_method node_methods[] = {
	{SERVICE "PublishVolume", &csi__node_publish_volume_request__descriptor, publish_volume},
	{SERVICE "UnpublishVolume", &csi__node_unpublish_volume_request__descriptor,
	 unpublish_volume},
	{SERVICE "GetVolumeStats", &csi__node_get_volume_stats_request__descriptor,
	 get_volume_stats},
	{SERVICE "GetVolumeHealth", &csi__node_get_volume_health_request__descriptor,
	 get_volume_health},
	{SERVICE "ExpandVolume", &csi__node_expand_volume_request__descriptor, expand_volume},
	{SERVICE "GetCapabilities", &csi__empty__descriptor, get_capabilities},
	{SERVICE "GetInfo", &csi__empty__descriptor, get_info},
	{},
};

/* ---- Start and stop -------------------------------------------------------------------------- */

/* One damaged record must not stop the other volumes. */
static void resume(void *node, struct volume *volume)
{
	struct reterr err = {};

	if (!volume_trylock(volume))
		return;
	if (!attach(node, volume, &err))
		log_event(nullptr, &err);
	leave(node, volume);
}

/* A watcher that has finished a release cannot free its own attachment. */
static void free_released(struct node *node)
{
	for (;;) {
		struct attachment_report report = {};
		struct volume volume = {};

		mutex_lock(&node->lock);
		for (struct attachment *a = node->attachments; a && !report.released; a = a->next) {
			attachment_report(a, &report);
			volume = a->volume;
		}
		mutex_unlock(&node->lock);
		if (!report.released || !volume_trylock(&volume))
			return;
		leave(node, &volume);
	}
}

static uint64_t sweep(void *arg)
{
	struct node *node = arg;
	struct reterr err = {};

	free_released(node);
	if (node->kube && ++node->sweeps % SWEEPS_PER_INQUIRY == 0 &&
	    stores_sweep_orphans(node->config, node->kube, &err) < 0)
		log_event(nullptr, &err);
	const int r = stores_sweep(node->config, &err);
	if (r < 0)
		log_event(nullptr, &err);
	return r > 0 ? 0 : node->config->check_interval_ms;
}

int node_open(const struct csi_config *config, struct node **ret, struct reterr *err)
{
	struct node *node = malloc(sizeof(*node));

	if (!node)
		return reterr_set(err, -ENOMEM, "out of memory");
	*node = (struct node){.config = config, .state_lock = stores_open(config, err)};
	mutex_init(&node->lock, "csi.node");
	int r = node->state_lock < 0 ? node->state_lock
				     : kube_open(config->service_account, &node->kube, err);
	if (r == 0 && config->volume_pod)
		r = volume_pod_load_template(config->volume_pod, &node->pod_template, err);
	if (r == 0 && config->volume_pod && !node->kube)
		r = reterr_set(err, -EINVAL, "--volume-pod needs KUBERNETES_SERVICE_HOST");
	if (r == 0)
		r = stores_list(config, resume, node, err);
	if (r == 0 && periodic_start("sweeper", sweep, node, 0, &node->sweeper) < 0)
		r = reterr_set(err, -EAGAIN, "cannot start a thread");
	if (r < 0) {
		node_close(node);
		return r;
	}
	if (!node->kube)
		log_warning(
			"KUBERNETES_SERVICE_HOST is not set: no volume is taken over, and no pod is replaced");
	*ret = node;
	return 0;
}

/* A watcher that waits for a hung daemon must not delay the other volumes' uploads. */
static bool wind_down(struct attachment *a)
{
	CLEANUP(volume_unlock) struct volume volume = a->volume;
	struct reterr err = {};

	periodic_cancel(a->watcher);
	if (!volume_trylock(&volume))
		return false;
	periodic_stop(&a->watcher);
	const int r = release_at_exit(a, &err);
	if (r < 0)
		log_event(nullptr, &err);
	return r <= 0;
}

static bool supervisors_survive(const struct node *node)
{
	struct reterr err = {};

	if (!node->pod_template)
		return !node->config->is_init;
	const int r = kube_node_shuts_down(node->kube, node->config->host, &err);
	if (r < 0)
		log_event(nullptr, &err);
	return r <= 0;
}

void node_close(struct node *node)
{
	periodic_stop(&node->sweeper);
	bool done = !node->attachments || supervisors_survive(node);
	for (; !done; clock_sleep_ms(ATTACHMENT_POLL_MS)) {
		done = true;
		for (struct attachment *a = node->attachments; a; a = a->next)
			done = wind_down(a) && done;
	}
	for (struct attachment *a; (a = node->attachments);) {
		node->attachments = a->next;
		attachment_close(a);
	}
	json_free(&node->pod_template);
	kube_close(node->kube);
	fd_close(&node->state_lock);
	mutex_done(&node->lock);
	free(node);
}

/* ---- The supervisor's process ---------------------------------------------------------------- */

static bool is_released(const void *paths)
{
	CLEANUP(record_drop_others) struct record record = {};

	return stores_load(paths, &record, nullptr) == 0 && record.state == RECORD_RELEASED;
}

int node_supervise(const struct csi_config *config, const char *key, bool detach, int stop_fd,
		   struct reterr *err)
{
	struct store_paths paths = {};

	stores_paths(config, key, &paths);
	const struct supervisor_options options = {.program = config->program,
						   .dir = paths.run,
						   .detach = detach,
						   .stop_fd = detach ? stop_fd : -1,
						   .is_released = is_released,
						   .arg = &paths};
	return supervisor_run(&options, err);
}
