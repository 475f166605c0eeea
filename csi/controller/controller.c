/*
 * The controller keeps no state between calls: the bucket says how far an earlier call got.
 *
 *     the bucket is             CreateVolume             DeleteVolume
 *     empty                     creates                  succeeds
 *     held by the controller    destroys, and creates    destroys
 *     being destroyed           destroys, and creates    destroys
 *     released or stopped       compares the settings    destroys
 *     held by another           compares the settings    FAILED_PRECONDITION
 */
#include "csi/controller/controller.h"

#include <inttypes.h>
#include <stdio.h>

#include "csi/controller/job.h"
#include "csi/volume/fields.h"
#include "process/log.h"

static int check_capabilities(struct grpc_call *call, Csi__VolumeCapability *const *list,
			      size_t count)
{
	struct access access;

	int r = fields_capability(call, count > 0 ? list[0] : NULL, &access);
	for (size_t i = 1; r == 0 && i < count; i++)
		r = fields_capability(call, list[i], &access);
	return r;
}

static bool exists(const struct job *job)
{
	return job->owner.state != OWNER_EMPTY && !job_is_unfinished(job);
}

/* ---- CreateVolume ---- */

/* Also sets the job's volume. */
static int parse_creation(struct job *job, const Csi__CreateVolumeRequest *request,
			  struct job_settings *ret)
{
	struct grpc_call *call = job->call;
	struct parameters parameters;

	if (request->volume_content_source)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "snapshots and clones are not supported; remove the dataSource");
	if (request->n_mutable_parameters > 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "a VolumeAttributesClass is not supported");
	int r = fields_parameters(call, request->parameters, request->n_parameters, &parameters);
	if (r < 0)
		return r;
	(void)snprintf(ret->durability, sizeof(ret->durability), "%s", parameters.durability);
	r = volume_from_name(call, job->config, parameters.url, request->name, &job->volume);
	if (r == 0)
		r = check_capabilities(call, request->volume_capabilities,
				       request->n_volume_capabilities);
	return r < 0 ? r : fields_quota(call, request->capacity_range, &ret->quota);
}

static int reply_volume(struct job *job, const struct job_settings *settings)
{
	Csi__CreateVolumeResponse response = CSI__CREATE_VOLUME_RESPONSE__INIT;
	Csi__Volume volume;
	Csi__Entry durability, *context[] = {&durability};

	csi__entry__init(&durability);
	durability.key = "durability";
	durability.value = grpc_text(settings->durability);
	csi__volume__init(&volume);
	volume.volume_id = job->volume.url;
	volume.capacity_bytes = (int64_t)settings->quota;
	volume.volume_context = context;
	volume.n_volume_context = ARRAY_SIZE(context);
	response.volume = &volume;
	return grpc_reply(job->call, &response.base);
}

static bool is_in_range(uint64_t quota, const Csi__CapacityRange *range)
{
	return !range ||
	       (quota >= (uint64_t)range->required_bytes &&
		(range->limit_bytes == 0 || (quota > 0 && quota <= (uint64_t)range->limit_bytes)));
}

static int accept_existing(struct job *job, const char *durability, const Csi__CapacityRange *range)
{
	struct job_settings found;

	int r = job_inspect(job, &found);
	if (r < 0)
		return r;
	if (strcmp(found.durability, durability) != 0 || !is_in_range(found.quota, range))
		return grpc_fail(job->call, GRPC_ALREADY_EXISTS,
				 "%s exists with other settings: durability=%s, quota=%" PRIu64,
				 job->volume.url, found.durability, found.quota);
	return reply_volume(job, &found);
}

static int create_volume(void *arg, struct grpc_call *call, const void *message)
{
	CLEANUP(job_done) struct job job = {.config = arg, .call = call};
	const Csi__CreateVolumeRequest *request = message;
	struct job_settings settings = {0};

	int r = parse_creation(&job, request, &settings);
	if (r == 0)
		r = job_begin(&job, request->secrets, request->n_secrets);
	if (r < 0)
		return r;
	if (exists(&job))
		return accept_existing(&job, settings.durability, request->capacity_range);
	if (job.owner.state != OWNER_EMPTY)
		r = job_destroy(&job, GRPC_ABORTED);
	if (r == 0)
		r = job_create(&job, &settings);
	if (r < 0)
		return r;
	log_info("created %s", job.volume.url);
	return reply_volume(&job, &settings);
}

/* ---- The other methods ---- */

static int delete_volume(void *arg, struct grpc_call *call, const void *message)
{
	CLEANUP(job_done) struct job job = {.config = arg, .call = call};
	const Csi__DeleteVolumeRequest *request = message;

	int r = volume_from_id(call, job.config, request->volume_id, &job.volume);
	if (r == -GRPC_NOT_FOUND)
		return 0;
	if (r == 0)
		r = job_begin(&job, request->secrets, request->n_secrets);
	if (r == 0)
		r = job_destroy(&job, GRPC_FAILED_PRECONDITION);
	if (r == 0)
		log_info("deleted %s", job.volume.url);
	return r;
}

static int validate_capabilities(void *arg, struct grpc_call *call, const void *message)
{
	CLEANUP(job_done) struct job job = {.config = arg, .call = call};
	const Csi__ValidateVolumeCapabilitiesRequest *request = message;
	Csi__ValidateVolumeCapabilitiesResponse response;
	Csi__Confirmed confirmed = CSI__CONFIRMED__INIT;

	if (request->n_volume_capabilities == 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the volume's capability is missing");
	int r = volume_from_id(call, job.config, request->volume_id, &job.volume);
	if (r == 0)
		r = job_begin(&job, request->secrets, request->n_secrets);
	if (r < 0)
		return r;
	if (!exists(&job))
		return grpc_fail(call, GRPC_NOT_FOUND, "there is no filesystem at %s",
				 job.volume.url);

	csi__validate_volume_capabilities_response__init(&response);
	confirmed.volume_capabilities = request->volume_capabilities;
	confirmed.n_volume_capabilities = request->n_volume_capabilities;
	if (check_capabilities(call, confirmed.volume_capabilities,
			       confirmed.n_volume_capabilities) == 0)
		response.confirmed = &confirmed;
	else
		response.message = grpc_text(grpc_error(call));
	return grpc_reply(call, &response.base);
}

/* Only the holder can change the quota, so this passes the size on to NodeExpandVolume. */
static int expand_volume(void *arg, struct grpc_call *call, const void *message)
{
	const Csi__ControllerExpandVolumeRequest *request = message;
	Csi__ControllerExpandVolumeResponse response = CSI__CONTROLLER_EXPAND_VOLUME_RESPONSE__INIT;
	struct volume volume;
	uint64_t quota;

	int r = fields_quota(call, request->capacity_range, &quota);
	if (r < 0)
		return r;
	if (quota == 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the new size is missing");
	r = volume_from_id(call, arg, request->volume_id, &volume);
	if (r < 0)
		return r;
	response.capacity_bytes = (int64_t)quota;
	response.node_expansion_required = true;
	return grpc_reply(call, &response.base);
}

static int get_capabilities(void *arg, struct grpc_call *call, const void *request)
{
	static const int rpcs[] = {
		CSI__CONTROLLER__RPC__CREATE_DELETE_VOLUME,
		CSI__CONTROLLER__RPC__EXPAND_VOLUME,
		CSI__CONTROLLER__RPC__SINGLE_NODE_MULTI_WRITER, /* enables ReadWriteOncePod */
		0,
	};

	(void)arg;
	(void)request;
	return fields_reply_rpcs(call, rpcs);
}

#define SERVICE "/csi.v1.Controller/"

const struct grpc_method controller_methods[] = {
	{SERVICE "CreateVolume", &csi__create_volume_request__descriptor, create_volume},
	{SERVICE "DeleteVolume", &csi__delete_volume_request__descriptor, delete_volume},
	{SERVICE "ValidateVolumeCapabilities",
	 &csi__validate_volume_capabilities_request__descriptor, validate_capabilities},
	{SERVICE "ControllerExpandVolume", &csi__controller_expand_volume_request__descriptor,
	 expand_volume},
	{SERVICE "ControllerGetCapabilities", &csi__empty__descriptor, get_capabilities},
	{0},
};
