/* Checks the fields that only NodePublishVolume has. */
#include "csi/node/order.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/model/layout.h"
#include "base/text/decimal.h"
#include "csi/node/bind.h"
#include "csi/volume/volume.h"

int order_check_target(struct grpc_call *call, const char *target)
{
	if (target[0] == '/' && strlen(target) < PATH_MAX && volume_path_is_plain(target + 1))
		return 0;
	return grpc_fail(call, GRPC_INVALID_ARGUMENT, "target_path must be a plain, absolute path");
}

/* Through the views, a pod could lift its quota or change its durability. */
static int check_subdir(struct grpc_call *call, const char *subdir)
{
	static const char *const reserved[] = {LAYOUT_DIRECTORY, ".ctl",  "atoms", "roots",
					       "snap",           "space", "wal"};
	const size_t length = strcspn(subdir, "/");

	if (strlen(subdir) >= PATH_MAX)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "subdir is too long");
	for (size_t i = 0; i < ARRAY_SIZE(reserved); i++)
		if (strlen(reserved[i]) == length && strncmp(subdir, reserved[i], length) == 0)
			return grpc_fail(
				call, GRPC_INVALID_ARGUMENT,
				"subdir '%s' would expose the views of protofs: name an ordinary directory",
				subdir);
	return 0;
}

static int parse_group(struct grpc_call *call, const char *text, gid_t *ret)
{
	uint64_t group = BIND_NO_GROUP;

	if (*text && (decimal_parse_digits(text, &group) < 0 || group >= BIND_NO_GROUP))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "volume_mount_group must be a numeric group ID");
	*ret = (gid_t)group;
	return 0;
}

static int parse_pod(struct grpc_call *call, const Csi__NodePublishVolumeRequest *request,
		     struct kube_pod *pod)
{
	static const char *const keys[] = {"csi.storage.k8s.io/pod.uid",
					   "csi.storage.k8s.io/pod.namespace",
					   "csi.storage.k8s.io/pod.name"};
	char *const fields[] = {pod->uid, pod->space, pod->name};

	for (size_t i = 0; i < ARRAY_SIZE(keys); i++) {
		const char *value =
			fields_find(request->volume_context, request->n_volume_context, keys[i]);
		if (!value && i == 0)
			return 0;
		if (!value || !kube_is_name(value))
			return grpc_fail(call, GRPC_INVALID_ARGUMENT, "%s is missing or invalid",
					 keys[i]);
		(void)snprintf(fields[i], KUBE_NAME_SIZE, "%s", value);
	}
	return 0;
}

/* CSI does not pass the PersistentVolume's name, but the kubelet's path has it. NAME starts as "". */
static void find_volume_name(const char *target, char name[static KUBE_NAME_SIZE])
{
	static const char parent[] = "/volumes/kubernetes.io~csi/";
	const char *found = strstr(target, parent);

	if (!found)
		return;
	found += strlen(parent);
	(void)snprintf(name, KUBE_NAME_SIZE, "%.*s", (int)strcspn(found, "/"), found);
	if (!kube_is_name(name))
		*name = '\0';
}

/* What the pod adds to its volume's capability. */
static int parse_use(struct grpc_call *call, struct order *order)
{
	const Csi__NodePublishVolumeRequest *request = order->request;

	order->access.read_only = order->access.read_only || request->readonly;
	const int r = parse_group(call, request->volume_capability->mount->volume_mount_group,
				  &order->group);
	return r < 0 ? r : parse_pod(call, request, &order->pod);
}

int order_parse(struct grpc_call *call, const Csi__NodePublishVolumeRequest *request,
		struct order *ret)
{
	struct order order = {.request = request};

	int r = order_check_target(call, request->target_path);
	if (r == 0)
		r = fields_capability(call, request->volume_capability, &order.access);
	if (r == 0)
		r = fields_attributes(call, request->volume_context, request->n_volume_context,
				      &order.attributes);
	if (r == 0)
		r = check_subdir(call, order.attributes.subdir);
	if (r == 0)
		r = parse_use(call, &order);
	if (r != 0)
		return r;
	order.lossless = strcmp(order.attributes.durability, "cloud") == 0;
	find_volume_name(request->target_path, order.volume_name);
	*ret = order;
	return 0;
}

int order_parse_shared(struct grpc_call *call, const Csi__NodePublishVolumeRequest *request,
		       struct order *ret)
{
	struct order order = {.request = request};

	int r = order_check_target(call, request->target_path);
	if (r == 0)
		r = fields_shared_capability(call, request->volume_capability, &order.access);
	if (r == 0)
		r = fields_shared_attributes(call, request->volume_context,
					     request->n_volume_context, &order.attributes);
	if (r == 0)
		r = parse_use(call, &order);
	if (r == 0)
		*ret = order;
	return r;
}
