/*
 * The controller keeps no state between calls: the bucket says how far an earlier call got.
 *
 *     the bucket is             CreateVolume             DeleteVolume
 *     empty                     creates                  succeeds
 *     held by the controller    destroys, and creates    destroys
 *     being destroyed           destroys, and creates    destroys
 *     released or stopped       compares the settings    destroys
 *     held by another           compares the settings    FAILED_PRECONDITION
 *
 * An unfinished restore counts as held.
 */
#include "csi/controller/controller.h"

#include <inttypes.h>
#include <stdio.h>

#include "csi/controller/job.h"
#include "csi/volume/fields.h"
#include "process/log.h"

static int check_capability(const struct job *job, const Csi__VolumeCapability *capability)
{
	struct access access = {};

	const int r = fields_capability(job->call, capability, &access);
	return r < 0 || !*access.options ? r : job_check_options(job, access.options);
}

static int check_capabilities(const struct job *job, Csi__VolumeCapability *const *list,
			      size_t count)
{
	int r = check_capability(job, count > 0 ? list[0] : nullptr);

	for (size_t i = 1; r == 0 && i < count; i++)
		r = check_capability(job, list[i]);
	return r;
}

static bool exists(const struct job *job)
{
	return job->owner.state != OWNER_EMPTY && !job_is_unfinished(job);
}

/* ---- CreateVolume ---- */

struct creation {
	const Csi__CreateVolumeRequest *request;
	struct parameters parameters;
	struct job_settings settings;
	struct source source;
};

/* Also sets the job's volume. */
static int parse_creation(struct job *job, struct creation *creation)
{
	const Csi__CreateVolumeRequest *request = creation->request;
	struct parameters *parameters = &creation->parameters;
	struct job_settings *settings = &creation->settings;
	struct grpc_call *call = job->call;

	if (request->n_mutable_parameters > 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "a VolumeAttributesClass is not supported");
	int r = fields_parameters(call, request->parameters, request->n_parameters, parameters);
	if (r < 0)
		return r;
	if (parameters->service_account && request->n_secrets == 0 && !job->config->pod_identity)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"the class has a serviceAccount and no Secret, so the controller needs its own identity: run it with --pod-identity");
	(void)snprintf(settings->durability, sizeof(settings->durability), "%s",
		       parameters->durability);
	r = volume_from_name(call, job->config, parameters->url, request->name, &job->volume);
	if (r == 0)
		r = check_capabilities(job, request->volume_capabilities,
				       request->n_volume_capabilities);
	return r < 0 ? r : fields_quota(call, request->capacity_range, &settings->quota);
}

static int reply_volume(struct job *job, const struct creation *creation, uint64_t quota)
{
	const char *subdir = creation->source.details.subdir;
	const char *const attributes[][2] = {
		{"durability", creation->parameters.durability},
		{"serviceAccount", creation->parameters.service_account},
		{"subdir", *subdir ? subdir : nullptr},
	};
	Csi__CreateVolumeResponse response = CSI__CREATE_VOLUME_RESPONSE__INIT;
	Csi__Entry entries[ARRAY_SIZE(attributes)], *context[ARRAY_SIZE(attributes)];
	Csi__Volume volume;

	csi__volume__init(&volume);
	for (size_t i = 0; i < ARRAY_SIZE(attributes); i++) {
		if (!attributes[i][1])
			continue;
		csi__entry__init(&entries[i]);
		entries[i].key = grpc_text(attributes[i][0]);
		entries[i].value = grpc_text(attributes[i][1]);
		context[volume.n_volume_context++] = &entries[i];
	}
	volume.volume_id = job->volume.url;
	volume.capacity_bytes = (int64_t)quota;
	volume.volume_context = context;
	volume.content_source = creation->request->volume_content_source;
	response.volume = &volume;
	return grpc_reply(job->call, &response.base);
}

static bool is_in_range(uint64_t quota, const Csi__CapacityRange *range)
{
	return !range ||
	       (quota >= (uint64_t)range->required_bytes &&
		(range->limit_bytes == 0 || (quota > 0 && quota <= (uint64_t)range->limit_bytes)));
}

static int accept_existing(struct job *job, const struct creation *creation)
{
	struct job_settings found;

	/* A bucket does not record its source, so any other source passes as a retry. */
	if (strcmp(creation->source.volume.url, job->volume.url) == 0)
		return grpc_fail(job->call, GRPC_ALREADY_EXISTS, "%s cannot be a copy of itself",
				 job->volume.url);
	int r = job_inspect(job, job->volume.url, &found);
	if (r < 0)
		return r;
	if (strcmp(found.durability, creation->settings.durability) != 0 ||
	    !is_in_range(found.quota, creation->request->capacity_range))
		return grpc_fail(job->call, GRPC_ALREADY_EXISTS,
				 "%s exists with other settings: durability=%s, quota=%" PRIu64,
				 job->volume.url, found.durability, found.quota);
	return reply_volume(job, creation, found.quota);
}

static int create_volume(void *arg, struct grpc_call *call, const void *message)
{
	const struct controller *controller = arg;
	CLEANUP(job_done) struct job job = {.config = controller->config, .call = call};
	const Csi__CreateVolumeRequest *request = message;
	struct creation creation = {.request = request};

	int r = parse_creation(&job, &creation);
	if (r == 0)
		r = source_read(call, job.config, controller->kube, request, &creation.source);
	if (r == 0)
		r = job_begin(&job, request->secrets, request->n_secrets);
	if (r < 0)
		return r;
	if (exists(&job))
		return accept_existing(&job, &creation);
	if (job.owner.state != OWNER_EMPTY)
		r = job_destroy(&job, GRPC_ABORTED);
	if (r == 0)
		r = request->volume_content_source
			    ? job_copy(&job, &creation.settings, &creation.source)
			    : job_create(&job, &creation.settings);
	if (r < 0)
		return r;
	log_info("created %s", job.volume.url);
	return reply_volume(&job, &creation, creation.settings.quota);
}

/* ---- The other methods ---- */

static int delete_volume(void *arg, struct grpc_call *call, const void *message)
{
	const struct controller *controller = arg;
	CLEANUP(job_done) struct job job = {.config = controller->config, .call = call};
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
	const struct controller *controller = arg;
	CLEANUP(job_done) struct job job = {.config = controller->config, .call = call};
	const Csi__ValidateVolumeCapabilitiesRequest *request = message;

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
	r = check_capabilities(&job, request->volume_capabilities, request->n_volume_capabilities);
	return fields_reply_validation(call, request, r);
}

/* Only the holder can change the quota, so this passes the size on to NodeExpandVolume. */
static int expand_volume(void *arg, struct grpc_call *call, const void *message)
{
	const struct controller *controller = arg;
	const Csi__ControllerExpandVolumeRequest *request = message;
	Csi__ControllerExpandVolumeResponse response = CSI__CONTROLLER_EXPAND_VOLUME_RESPONSE__INIT;
	struct volume volume;
	uint64_t quota;

	int r = fields_quota(call, request->capacity_range, &quota);
	if (r < 0)
		return r;
	if (quota == 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the new size is missing");
	r = volume_from_id(call, controller->config, request->volume_id, &volume);
	if (r < 0)
		return r;
	response.capacity_bytes = (int64_t)quota;
	response.node_expansion_required = true;
	return grpc_reply(call, &response.base);
}

static int get_capabilities(void *, struct grpc_call *call, const void *)
{
	static const int rpcs[] = {
		CSI__CONTROLLER__RPC__CREATE_DELETE_VOLUME,
		CSI__CONTROLLER__RPC__CLONE_VOLUME,
		CSI__CONTROLLER__RPC__EXPAND_VOLUME,
		CSI__CONTROLLER__RPC__SINGLE_NODE_MULTI_WRITER, /* enables ReadWriteOncePod */
		0,
	};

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
	{},
};
