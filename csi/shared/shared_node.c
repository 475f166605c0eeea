/* The node's calls for shared volumes. Each locks its target, so a volume's pods start and end together. */
#include "csi/shared/shared.h"

#include <errno.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "csi/node/bind.h"
#include "csi/node/order.h"
#include "csi/node/probe.h"
#include "csi/shared/directory.h"
#include "csi/shared/topology.h"
#include "csi/shared/uses.h"
#include "csi/volume/volume.h"

constexpr char LOST[] =
	"the mount is lost, because this node's member has stopped: replace the pod";

static int attach(const struct csi_config *config, const struct order *order, const char *key,
		  int dir, struct reterr *err)
{
	const char *target = order->request->target_path;
	char scratch[PATH_MAX];

	(void)snprintf(scratch, sizeof(scratch), "%s/%s.scratch", config->run_dir, key);
	if (mkdir(scratch, 0700) < 0 && errno != EEXIST)
		return reterr_set(err, -errno, "cannot create '%.300s': %s", scratch,
				  strerror(errno));
	int r = bind_detach(scratch, err); /* of a killed driver */
	if (r == 0 && *order->pod.uid)
		r = uses_add(config, key, target, &order->pod, err);
	if (r == 0)
		r = bind_attach(dir, scratch, target, order->access.read_only, err);
	(void)rmdir(scratch);
	return r;
}

static int publish(const struct csi_config *config, struct grpc_call *call,
		   const struct order *order, const char *key)
{
	CLEANUP(fd_close)
	int dir = directory_open(call, config, order->request->volume_id, order->attributes.create);
	struct reterr err = {};

	if (dir < 0)
		return dir;
	if (order->group != BIND_NO_GROUP && !order->access.read_only) {
		const int r = directory_set_group(call, dir, order->group);
		if (r < 0)
			return r;
	}
	return attach(config, order, key, dir, &err) < 0
		       ? grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text)
		       : 0;
}

static bool shows(const struct mountinfo *mount, const char *id)
{
	const char *slash = mount->partial ? strrchr(mount->partial, '/') : nullptr;

	return slash && strcmp(slash + 1, id) == 0;
}

static int publish_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodePublishVolumeRequest *request = message;
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	CLEANUP(volume_unlock) struct volume lock = {};
	struct reterr err = {};
	struct order order;

	int r = order_parse_shared(call, request, &order);
	if (r == 0)
		r = volume_lock_name(call, request->target_path, &lock);
	if (r < 0)
		return r;
	const int state = uses_state(arg, request->target_path, &mount, &err);
	if (state == USE_UNMOUNTED)
		return publish(arg, call, &order, lock.key);
	if (state != USE_MOUNTED)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", state < 0 ? err.text : LOST);
	if (!shows(&mount, request->volume_id) ||
	    order.access.read_only != ((mount.flags & MS_RDONLY) != 0))
		return grpc_fail(call, GRPC_ALREADY_EXISTS,
				 "target_path has another volume, or another access mode");
	return 0;
}

/* Needs no member, so a pod can end while that is dead or has no leader. */
static int unpublish_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeUnpublishVolumeRequest *request = message;
	CLEANUP(volume_unlock) struct volume lock = {};
	struct reterr err = {};

	int r = order_check_target(call, request->target_path);
	if (r == 0 && !*request->volume_id)
		r = directory_check_id(call, request->volume_id);
	if (r == 0)
		r = volume_lock_name(call, request->target_path, &lock);
	if (r < 0)
		return r;
	r = bind_detach(request->target_path, &err);
	if (r == 0)
		r = uses_remove(arg, lock.key, &err);
	if (r == 0)
		r = bind_remove_target(request->target_path, &err);
	return r < 0 ? grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text) : 0;
}

/* With this lock, a hung member holds one thread for each pod, and no lock that the pod's end needs. */
static int lock_question(struct grpc_call *call, const char *what, const char *subject,
			 struct volume *ret)
{
	char job[PATH_MAX + sizeof("the statistics of ")];

	(void)snprintf(job, sizeof(job), "the %s of %s", what, subject);
	return volume_lock_name(call, job, ret);
}

/* The usage is the member's. */
static int get_volume_stats(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeGetVolumeStatsRequest *request = message;
	const struct csi_config *config = arg;
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	CLEANUP(volume_unlock) struct volume lock = {};
	struct probe probe = {};
	struct reterr err = {};

	if (!*request->volume_id || !*request->volume_path)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "volume_id and volume_path are required");
	const int state = uses_state(config, request->volume_path, &mount, &err);
	if (state < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	if (state == USE_UNMOUNTED || !shows(&mount, request->volume_id))
		return grpc_fail(call, GRPC_NOT_FOUND, "the volume is not published at '%s'",
				 request->volume_path);
	if (state == USE_LOST)
		return grpc_fail(call, GRPC_UNAVAILABLE, LOST);
	const int r = lock_question(call, "statistics", request->volume_path, &lock);
	if (r < 0)
		return r;
	if (probe_read(config->shared, &probe, &err) < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	return fields_reply_stats(call, &probe.usage);
}

/* The health is the member's, also for a pod that still waits for its mount. */
static int get_volume_health(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__NodeGetVolumeHealthRequest *request = message;
	const char *id = request->volume_id, *path = request->volume_publish_path;
	const struct csi_config *config = arg;
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	CLEANUP(volume_unlock) struct volume lock = {};
	struct probe probe = {};
	struct reterr err = {};

	int r = directory_check_id(call, id);
	if (r == 0)
		r = lock_question(call, "health", *path ? path : id, &lock);
	if (r < 0)
		return r;
	const int state = *path ? uses_state(config, path, &mount, &err) : USE_UNMOUNTED;
	if (state < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	const bool published = state != USE_UNMOUNTED && shows(&mount, id);
	if (published && state == USE_LOST)
		conditions_add(&probe.conditions, "mount_lost", LOST);
	else if (probe_read(config->shared, &probe, &err) < 0)
		conditions_add(&probe.conditions, "no_response", err.text);

	/* Only a member that serves can tell whether the volume exists. */
	if (!published && !conditions_inaccessible(&probe.conditions)) {
		CLEANUP(fd_close) int dir = directory_open(call, config, id, false);
		if (dir < 0)
			return dir;
	}
	return conditions_reply(call, id, &probe.conditions);
}

static int get_capabilities(void *, struct grpc_call *call, const void *)
{
	static const int rpcs[] = {
		CSI__NODE__RPC__GET_VOLUME_STATS, CSI__NODE__RPC__SINGLE_NODE_MULTI_WRITER,
		CSI__NODE__RPC__VOLUME_MOUNT_GROUP, CSI__NODE__RPC__GET_VOLUME_HEALTH, 0};

	return fields_reply_rpcs(call, rpcs);
}

static int get_info(void *arg, struct grpc_call *call, const void *)
{
	const struct csi_config *config = arg;
	Csi__NodeGetInfoResponse response;
	struct topology topology = {};

	csi__node_get_info_response__init(&response);
	response.node_id = grpc_text(config->host);
	response.accessible_topology = topology_init(&topology, config);
	return grpc_reply(call, &response.base);
}

#define SERVICE "/csi.v1.Node/Node"

const struct grpc_method shared_node_methods[] = {
	{SERVICE "PublishVolume", &csi__node_publish_volume_request__descriptor, publish_volume},
	{SERVICE "UnpublishVolume", &csi__node_unpublish_volume_request__descriptor,
	 unpublish_volume},
	{SERVICE "GetVolumeStats", &csi__node_get_volume_stats_request__descriptor,
	 get_volume_stats},
	{SERVICE "GetVolumeHealth", &csi__node_get_volume_health_request__descriptor,
	 get_volume_health},
	{SERVICE "GetCapabilities", &csi__empty__descriptor, get_capabilities},
	{SERVICE "GetInfo", &csi__empty__descriptor, get_info},
	{},
};
