/* Follows the links between claims, PersistentVolumes and pods. */
#include "csi/kube/claims.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct volume_search {
	const char *handle, *space, *claim;
	struct kube_source *found;
};

/* Static volumes of one filesystem may give each namespace another subdir, so the claim must match too. */
static bool match_volume(void *arg, yajl_val item)
{
	const struct volume_search *search = arg;
	yajl_val csi = json_get(json_get(item, "spec"), "csi");
	yajl_val claim = json_get(json_get(item, "spec"), "claimRef");

	if (!json_has_text(csi, "volumeHandle", search->handle) ||
	    !json_has_text(claim, "namespace", search->space) ||
	    !json_has_text(claim, "name", search->claim) ||
	    !json_has_text(json_get(item, "status"), "phase", "Bound"))
		return false;
	(void)snprintf(search->found->subdir, PATH_MAX, "%s",
		       json_get_text(json_get(csi, "volumeAttributes"), "subdir"));
	return true;
}

int kube_claim_source(const struct kube *kube, const char *space, const char *name,
		      const char *handle, struct kube_source *ret, struct reterr *err)
{
	CLEANUP(json_free) yajl_val claim = nullptr;
	const struct kube_request list = {.path = "persistentvolumes"};
	struct volume_search search = {.handle = handle, .space = space, .found = ret};
	struct kube_request get = {};

	(void)snprintf(get.path, KUBE_PATH_SIZE, "namespaces/%s/persistentvolumeclaims/%s", space,
		       name);
	int r = kube_call(kube, &get, &claim, err);
	if (r < 0)
		return r;
	search.claim = json_get_text(json_get(json_get(claim, "spec"), "dataSource"), "name");
	r = kube_search(kube, &list, match_volume, &search, err);
	if (r <= 0)
		return r < 0 ? r
			     : reterr_set(
				       err, -ESTALE,
				       "the dataSource must be a bound claim in the namespace %s",
				       space);
	yajl_val annotations = json_get(json_get(claim, "metadata"), "annotations");
	ret->has_time = json_get(annotations, KUBE_RESTORE_AT) != nullptr;
	(void)snprintf(ret->time, KUBE_NAME_SIZE, "%s",
		       json_get_text(annotations, KUBE_RESTORE_AT));
	return 0;
}

struct user_search {
	yajl_val claim; /* the volume's claimRef */
	kube_name_fn *accepts;
	const void *arg;
	struct kube_pod *found;
};

static bool has_claim(yajl_val volumes, const char *name)
{
	for (size_t i = 0; json_at(volumes, i); i++)
		if (json_has_text(json_get(json_at(volumes, i), "persistentVolumeClaim"),
				  "claimName", name))
			return true;
	return false;
}

static bool match_user(void *arg, yajl_val item)
{
	const struct user_search *search = arg;
	yajl_val metadata = json_get(item, "metadata"), spec = json_get(item, "spec");
	const char *phase = json_get_text(json_get(item, "status"), "phase");
	const char *space = json_get_text(metadata, "namespace");

	if (strcmp(phase, "Succeeded") == 0 || strcmp(phase, "Failed") == 0 ||
	    !search->accepts(search->arg, json_get_text(spec, "nodeName")) ||
	    !json_has_text(search->claim, "namespace", space) ||
	    !has_claim(json_get(spec, "volumes"), json_get_text(search->claim, "name")))
		return false;
	(void)snprintf(search->found->space, KUBE_NAME_SIZE, "%s", space);
	(void)snprintf(search->found->name, KUBE_NAME_SIZE, "%s", json_get_text(metadata, "name"));
	(void)snprintf(search->found->uid, KUBE_NAME_SIZE, "%s", json_get_text(metadata, "uid"));
	return true;
}

int kube_volume_find_pod(const struct kube *kube, const char *name, const char *node,
			 kube_name_fn *accepts, const void *arg, struct kube_pod *ret,
			 struct reterr *err)
{
	CLEANUP(json_free) yajl_val volume = nullptr;
	char selector[KUBE_PATH_SIZE] = "";
	const struct kube_request list = {.path = "pods", .selector = selector};
	struct user_search search = {.accepts = accepts, .arg = arg, .found = ret};
	struct kube_request get = {};

	(void)snprintf(get.path, KUBE_PATH_SIZE, "persistentvolumes/%s", name);
	const int r = kube_call(kube, &get, &volume, err);
	if (r < 0)
		return r;
	search.claim = json_get(json_get(volume, "spec"), "claimRef");
	if (*node)
		(void)snprintf(selector, sizeof(selector), "spec.nodeName=%s", node);
	return kube_search(kube, &list, match_user, &search, err);
}

struct driver_search {
	const struct kube *kube;
	const char *driver;
	struct reterr *err;
	int result;
};

static bool is_scheduled(const void *, const char *node)
{
	return *node;
}

static bool match_used_volume(void *arg, yajl_val item)
{
	struct driver_search *search = arg;
	const char *name = json_get_text(json_get(item, "metadata"), "name");
	struct kube_pod pod = {};

	if (!json_has_text(json_get(json_get(item, "spec"), "csi"), "driver", search->driver))
		return false;
	search->result = kube_volume_find_pod(search->kube, name, "", is_scheduled, nullptr, &pod,
					      search->err);
	if (search->result > 0)
		search->result = reterr_set(
			search->err, -EBUSY,
			"the pod %.63s/%.100s still uses the volume %.100s. Stop all applications that have volumes",
			pod.space, pod.name, name);
	return search->result < 0;
}

int kube_driver_check_unused(const struct kube *kube, const char *driver, struct reterr *err)
{
	const struct kube_request list = {.path = "persistentvolumes"};
	struct driver_search search = {.kube = kube, .driver = driver, .err = err};

	const int r = kube_search(kube, &list, match_used_volume, &search, err);
	return r < 0 ? r : search.result;
}
