/* The controller's calls for shared volumes. A volume's ID is its name, and its size is not enforced. */
#include "csi/shared/shared.h"

#include "base/fd.h"
#include "csi/shared/directory.h"
#include "csi/shared/topology.h"
#include "csi/volume/fields.h"
#include "csi/volume/volume.h"
#include "process/log.h"

static int check_capabilities(struct grpc_call *call, Csi__VolumeCapability *const *list,
			      size_t count)
{
	struct access access;
	int r = fields_shared_capability(call, count > 0 ? list[0] : nullptr, &access);

	for (size_t i = 1; r == 0 && i < count; i++)
		r = fields_shared_capability(call, list[i], &access);
	return r;
}

static int check_creation(struct grpc_call *call, const Csi__CreateVolumeRequest *request)
{
	if (directory_check_id(call, request->name) < 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "%s", grpc_error(call));
	if (request->volume_content_source || request->n_mutable_parameters > 0)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"a shared volume cannot have a dataSource or a VolumeAttributesClass");
	const int r = fields_shared_parameters(call, request->parameters, request->n_parameters);
	return r < 0 ? r
		     : check_capabilities(call, request->volume_capabilities,
					  request->n_volume_capabilities);
}

static int create_volume(void *arg, struct grpc_call *call, const void *message)
{
	const struct csi_config *config = arg;
	const Csi__CreateVolumeRequest *request = message;
	Csi__CreateVolumeResponse response = CSI__CREATE_VOLUME_RESPONSE__INIT;
	CLEANUP(volume_unlock) struct volume lock = {};
	struct topology topology = {};
	Csi__Topology *nodes = topology_init(&topology, config);
	Csi__Volume volume;

	int r = check_creation(call, request);
	if (r == 0)
		r = volume_lock_name(call, request->name, &lock);
	CLEANUP(fd_close) int dir = r < 0 ? r : directory_open(call, config, request->name, true);
	if (dir < 0)
		return dir;
	log_info("created %s", request->name);
	csi__volume__init(&volume);
	volume.volume_id = request->name;
	volume.accessible_topology = &nodes;
	volume.n_accessible_topology = 1;
	response.volume = &volume;
	return grpc_reply(call, &response.base);
}

static int delete_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__DeleteVolumeRequest *request = message;
	CLEANUP(volume_unlock) struct volume lock = {};

	int r = volume_lock_name(call, request->volume_id, &lock);
	if (r == 0)
		r = directory_remove(call, arg, request->volume_id);
	if (r == 0)
		log_info("deleted %s", lock.url);
	return r;
}

static int validate_capabilities(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__ValidateVolumeCapabilitiesRequest *request = message;

	if (request->n_volume_capabilities == 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the volume's capability is missing");
	CLEANUP(fd_close) int dir = directory_open(call, arg, request->volume_id, false);
	if (dir < 0)
		return dir;
	return fields_reply_validation(call, request,
				       check_capabilities(call, request->volume_capabilities,
							  request->n_volume_capabilities));
}

static int get_capabilities(void *, struct grpc_call *call, const void *)
{
	static const int rpcs[] = {CSI__CONTROLLER__RPC__CREATE_DELETE_VOLUME,
				   CSI__CONTROLLER__RPC__SINGLE_NODE_MULTI_WRITER, 0};

	return fields_reply_rpcs(call, rpcs);
}

#define SERVICE "/csi.v1.Controller/"

const struct grpc_method shared_controller_methods[] = {
	{SERVICE "CreateVolume", &csi__create_volume_request__descriptor, create_volume},
	{SERVICE "DeleteVolume", &csi__delete_volume_request__descriptor, delete_volume},
	{SERVICE "ValidateVolumeCapabilities",
	 &csi__validate_volume_capabilities_request__descriptor, validate_capabilities},
	{SERVICE "ControllerGetCapabilities", &csi__empty__descriptor, get_capabilities},
	{},
};
