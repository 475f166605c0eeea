/* CSI passes only the source's ID, so the time and the source's subdir come from Kubernetes. */
#include "csi/controller/source.h"

#include <errno.h>

#include "csi/volume/fields.h"

static int ask_cluster(struct grpc_call *call, const struct kube *kube,
		       const Csi__CreateVolumeRequest *request, struct source *source)
{
	const char *handle = request->volume_content_source->volume->volume_id;
	const char *space = fields_find(request->parameters, request->n_parameters,
					"csi.storage.k8s.io/pvc/namespace");
	const char *name = fields_find(request->parameters, request->n_parameters,
				       "csi.storage.k8s.io/pvc/name");
	struct reterr err = {};

	/* Otherwise a restore would silently get the newest state. */
	if (!space || !name || !kube_is_name(space) || !kube_is_name(name))
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"a dataSource needs the claim's name: run csi-provisioner with --extra-create-metadata");
	const int r = kube_claim_source(kube, space, name, handle, &source->details, &err);
	/* The provisioner repeats the call for a deleted claim, to learn whether it has a volume. */
	source->unwanted = r == -ENOENT;
	if (r < 0 && !source->unwanted)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	return 0;
}

int source_read(struct grpc_call *call, const struct csi_config *config, const struct kube *kube,
		const Csi__CreateVolumeRequest *request, struct source *source)
{
	const Csi__VolumeContentSource *content = request->volume_content_source;

	if (!content)
		return 0;
	if (!content->volume)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"VolumeSnapshots are not supported; the dataSource must be a PersistentVolumeClaim");
	const int r = volume_from_id(call, config, content->volume->volume_id, &source->volume);
	return r < 0 || !kube ? r : ask_cluster(call, kube, request, source);
}
