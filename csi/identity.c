/* CSI's identity service, and the kubelet's registration. */
#include "csi/identity.h"

#include "base/attr.h"
#include "csi.pb-c.h"
#include "csi/config.h"
#include "process/log.h"

static int get_plugin_info(void *arg, struct grpc_call *call, const void *)
{
	const struct csi_config *config = arg;
	Csi__GetPluginInfoResponse response;

	csi__get_plugin_info_response__init(&response);
	response.name = grpc_text(config->name);
	response.vendor_version = PROTOFS_VERSION;
	return grpc_reply(call, &response.base);
}

/* These describe the whole driver, so the node gives the same answer as the controller. */
static int get_plugin_capabilities(void *arg, struct grpc_call *call, const void *)
{
	const struct csi_config *config = arg;
	Csi__GetCapabilitiesResponse response = CSI__GET_CAPABILITIES_RESPONSE__INIT;
	Csi__CapabilityType controller = CSI__CAPABILITY_TYPE__INIT, second = controller;
	Csi__Capability service = CSI__CAPABILITY__INIT, other = service;
	Csi__Capability *list[] = {&service, &other};

	controller.type = CSI__PLUGIN_SERVICE__CONTROLLER_SERVICE;
	service.rpc = &controller;
	if (config->shared) {
		second.type = CSI__PLUGIN_SERVICE__VOLUME_ACCESSIBILITY_CONSTRAINTS;
		other.rpc = &second;
	} else {
		second.type = CSI__VOLUME_EXPANSION__ONLINE;
		other.volume_expansion = &second;
	}
	response.capabilities = list;
	response.n_capabilities = ARRAY_SIZE(list);
	return grpc_reply(call, &response.base);
}

/* An empty response means ready. */
static int probe(void *, struct grpc_call *, const void *)
{
	return 0;
}

const struct grpc_method identity_methods[] = {
	{"/csi.v1.Identity/GetPluginInfo", &csi__empty__descriptor, get_plugin_info},
	{"/csi.v1.Identity/GetPluginCapabilities", &csi__empty__descriptor,
	 get_plugin_capabilities},
	{"/csi.v1.Identity/Probe", &csi__empty__descriptor, probe},
	{},
};

/* The response names no endpoint, so the kubelet also uses this socket for CSI. */
static int get_info(void *arg, struct grpc_call *call, const void *)
{
	const struct csi_config *config = arg;
	Csi__PluginInfo response;
	char *versions[] = {"1.0.0"};

	csi__plugin_info__init(&response);
	response.type = "CSIPlugin";
	response.name = grpc_text(config->name);
	response.supported_versions = versions;
	response.n_supported_versions = ARRAY_SIZE(versions);
	return grpc_reply(call, &response.base);
}

/* The kubelet retries a failed registration. An exit would only end the node's mounts. */
static int notify_status(void *arg, struct grpc_call *, const void *request)
{
	const struct csi_config *config = arg;
	const Csi__RegistrationStatus *status = request;

	if (status->plugin_registered)
		log_info("the kubelet has registered %s", config->name);
	else
		log_error("the kubelet has not registered %s: %s", config->name, status->error);
	return 0;
}

const struct grpc_method registration_methods[] = {
	{"/pluginregistration.Registration/GetInfo", &csi__empty__descriptor, get_info},
	{"/pluginregistration.Registration/NotifyRegistrationStatus",
	 &csi__registration_status__descriptor, notify_status},
	{},
};
