/*
 * A node must not be removed while this pod runs, but the pod must not prevent a scale-down either:
 *
 * - `kubectl drain` refuses a pod without a controller, and Karpenter does not wait for one that a
 *   Node or a DaemonSet owns. So the PersistentVolume is the owner.
 * - The Cluster Autoscaler would keep every node that has a pod with such an owner. So it is told
 *   to ignore the pod while an application has the volume, and to keep the node during the release.
 * - An evicted pod is killed after the drain's --grace-period, and is not restarted after a crash.
 *   The drain would then succeed. So a disruption budget refuses evictions during the release. It
 *   exists no longer than that, because a permanent one would stop scale-downs and node upgrades.
 */
#include "csi/kube/volume_pod.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "base/hash.h"
#include "base/io.h"
#include "base/model/backend.h"

constexpr int TEMPLATE_MAX = 256 << 10;
constexpr int LABEL_SIZE = 64;

constexpr char NAME_LABEL[] = "csi.protofs/pod";
#define AUTOSCALER "cluster-autoscaler.kubernetes.io/"

static const char *namespace_of(yajl_val template)
{
	return json_get_text(json_get(template, "metadata"), "namespace");
}

int volume_pod_load_template(const char *path, yajl_val *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TEMPLATE_MAX};
	yajl_val template = nullptr;

	const int r = io_read_file(AT_FDCWD, path, &text);
	if (r < 0)
		return reterr_set(err, r, "cannot read '%.300s': %s", path, strerror(-r));
	if (json_parse(&text, &template) == 0 && kube_is_name(namespace_of(template)) &&
	    json_at(json_get(json_get(template, "spec"), "containers"), 0)) {
		*ret = template;
		return 0;
	}
	json_free(&template);
	return reterr_set(
		err, -EINVAL,
		"'%.300s' must be a pod in JSON, with metadata.namespace and spec.containers",
		path);
}

/* Sets all but the UID of ID, and the path of REQUEST. */
static void address(const struct volume_pod *pod, struct kube_pod *id, struct kube_request *request)
{
	char text[KUBE_PATH_SIZE];

	(void)snprintf(text, sizeof(text), "%s/%s", pod->key, pod->node);
	const struct hash hash = hash_of(text, strlen(text));
	(void)snprintf(id->name, KUBE_NAME_SIZE, "protofs-volume-%.20s", hash_format(&hash, text));
	(void)snprintf(id->space, KUBE_NAME_SIZE, "%s", namespace_of(pod->template));
	(void)snprintf(request->path, KUBE_PATH_SIZE, "namespaces/%s/pods/%s", id->space, id->name);
}

/* ---- Creating -------------------------------------------------------------------------------- */

struct member {
	const char *name, *value; /* an empty value sets nothing */
};

/* Writes the map NAME of PARENT, with OURS in place of members of the same names. */
static void write_merged(struct json_writer *w, yajl_val parent, const char *name,
			 const struct member *ours)
{
	yajl_val map = json_get(parent, name);

	json_key(w, name);
	json_open(w, JSON_MAP);
	for (size_t i = 0; YAJL_IS_OBJECT(map) && i < map->u.object.len; i++) {
		const struct member *m = ours;

		while (m->name && !(*m->value && strcmp(m->name, map->u.object.keys[i]) == 0))
			m++;
		if (m->name)
			continue;
		json_key(w, map->u.object.keys[i]);
		json_copy(w, map->u.object.values[i]);
	}
	for (; ours->name; ours++)
		if (*ours->value)
			json_name_string(w, ours->name, ours->value);
	json_close(w, JSON_MAP);
}

/* A label's value is shorter than a name, and ends with a letter or a digit. */
static const char *as_label(const char *name, char label[static LABEL_SIZE])
{
	size_t length = strnlen(name, LABEL_SIZE - 1);

	while (length > 0 && !isalnum((unsigned char)name[length - 1]))
		length--;
	memcpy(label, name, length);
	label[length] = '\0';
	return label;
}

static void write_owner(struct json_writer *w, const char *kind, yajl_val metadata)
{
	json_key(w, "ownerReferences");
	json_open(w, JSON_ARRAY);
	json_open(w, JSON_MAP);
	json_name_string(w, "apiVersion", "v1");
	json_name_string(w, "kind", kind);
	json_name_string(w, "name", json_get_text(metadata, "name"));
	json_name_string(w, "uid", json_get_text(metadata, "uid"));
	json_name_bool(w, "controller", true);
	json_close(w, JSON_MAP);
	json_close(w, JSON_ARRAY);
}

/* VOLUME is the PersistentVolume, or nullptr. */
static int write_pod(struct json_writer *w, const struct volume_pod *pod, const char *name,
		     yajl_val volume)
{
	yajl_val claim = json_get(json_get(volume, "spec"), "claimRef");
	yajl_val metadata = json_get(pod->template, "metadata");
	const struct backend *backend = backend_of_url(pod->url);
	const bool azure = *pod->service_account && backend && backend->needs_pod_label;
	char label[LABEL_SIZE];
	const struct member labels[] = {
		{NAME_LABEL, name},
		{"csi.protofs/claim", as_label(json_get_text(claim, "name"), label)},
		{"csi.protofs/claim-namespace", json_get_text(claim, "namespace")},
		{"azure.workload.identity/use", azure ? "true" : ""},
		{},
	};
	const struct member annotations[] = {
		{"csi.protofs/key", pod->key},
		{"csi.protofs/claim", json_get_text(claim, "name")},
		{"csi.protofs/volume", pod->volume_name},
		{AUTOSCALER "daemonset-pod", "true"},
		{AUTOSCALER "enable-ds-eviction", "false"},
		{},
	};
	const struct member spec[] = {
		{"nodeName", pod->node}, {"serviceAccountName", pod->service_account}, {}};

	json_open(w, JSON_MAP);
	json_name_string(w, "apiVersion", "v1");
	json_name_string(w, "kind", "Pod");
	json_key(w, "metadata");
	json_open(w, JSON_MAP);
	json_name_string(w, "name", name);
	write_merged(w, metadata, "labels", labels);
	write_merged(w, metadata, "annotations", annotations);
	if (volume)
		write_owner(w, "PersistentVolume", json_get(volume, "metadata"));
	json_close(w, JSON_MAP);
	write_merged(w, pod->template, "spec", spec);
	return json_close(w, JSON_MAP);
}

static int create(const struct volume_pod *pod, const struct kube_pod *id, struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = (size_t)2 * TEMPLATE_MAX};
	CLEANUP(json_free) yajl_val volume = nullptr;
	struct json_writer w = {.out = &body};
	struct kube_request request = {};

	(void)snprintf(request.path, KUBE_PATH_SIZE, "persistentvolumes/%s", pod->volume_name);
	const int r = *pod->volume_name ? kube_call(pod->kube, &request, &volume, err) : 0;
	if (r < 0 && r != -ENOENT) /* a volume must be released even if that object is gone */
		return r;
	if (write_pod(&w, pod, id->name, volume) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	request = (struct kube_request){.method = "POST", .body = buf_slice(&body)};
	(void)snprintf(request.path, KUBE_PATH_SIZE, "namespaces/%s/pods", id->space);
	return kube_call(pod->kube, &request, nullptr, err);
}

/* POD is the pod's metadata. The pod owns the budget, so Kubernetes deletes them together. */
static int write_budget(struct json_writer *w, yajl_val pod)
{
	const struct member labels[] = {{NAME_LABEL, json_get_text(pod, "name")}, {}};
	char name[KUBE_NAME_SIZE];

	(void)snprintf(name, sizeof(name), "protofs-release-%s", json_get_text(pod, "uid"));
	json_open(w, JSON_MAP);
	json_key(w, "metadata");
	json_open(w, JSON_MAP);
	json_name_string(w, "name", name);
	write_owner(w, "Pod", pod);
	json_close(w, JSON_MAP);
	json_key(w, "spec");
	json_open(w, JSON_MAP);
	json_name_uint(w, "minAvailable", 1);
	json_key(w, "selector");
	json_open(w, JSON_MAP);
	write_merged(w, nullptr, "matchLabels", labels);
	json_close(w, JSON_MAP);
	json_close(w, JSON_MAP);
	return json_close(w, JSON_MAP);
}

static int create_budget(const struct volume_pod *pod, yajl_val metadata, struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = TEMPLATE_MAX};
	struct json_writer w = {.out = &body};

	if (write_budget(&w, metadata) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	struct kube_request request = {
		.method = "POST", .api = "apis/policy/v1", .body = buf_slice(&body)};
	(void)snprintf(request.path, KUBE_PATH_SIZE, "namespaces/%s/poddisruptionbudgets",
		       namespace_of(pod->template));
	const int r = kube_call(pod->kube, &request, nullptr, err);
	return r == -EEXIST ? 0 : r;
}

/* ---- Its life -------------------------------------------------------------------------------- */

static int get(const struct volume_pod *pod, struct kube_pod *id, yajl_val *ret, struct reterr *err)
{
	struct kube_request request = {};

	address(pod, id, &request);
	const int r = kube_call(pod->kube, &request, ret, err);
	if (r == 0)
		(void)snprintf(id->uid, KUBE_NAME_SIZE, "%s",
			       json_get_text(json_get(*ret, "metadata"), "uid"));
	return r;
}

static int report(const struct kube_pod *id, yajl_val status, struct reterr *err)
{
	yajl_val container = json_at(json_get(status, "containerStatuses"), 0);
	yajl_val waiting = json_get(json_get(container, "state"), "waiting");
	yajl_val cause = json_get(status, "reason") ? status : waiting;
	const char *reason = json_get_text(cause, "reason");
	const char *message = json_get_text(cause, "message");
	const bool failed = json_has_text(status, "phase", "Failed");

	return reterr_set(err, failed ? -EIO : -EINPROGRESS,
			  "the volume's pod %s/%s has %s%s%s%s%s", id->space, id->name,
			  failed ? "failed" : "not started yet", *reason ? ": " : "", reason,
			  *message ? ": " : "", message);
}

int volume_pod_start(const struct volume_pod *pod, struct reterr *err)
{
	CLEANUP(json_free) yajl_val object = nullptr;
	struct kube_pod id = {};

	int r = get(pod, &id, &object, err);
	yajl_val status = json_get(object, "status");
	if (r == -ENOENT)
		r = create(pod, &id, err);
	else if (json_has_text(status, "phase", "Succeeded") ||
		 json_has_text(status, "phase", "Failed"))
		r = kube_pod_delete(pod->kube, &id, err);
	return r < 0 ? r : report(&id, status, err);
}

int volume_pod_hold_node(const struct volume_pod *pod, struct reterr *err)
{
	static const char patch[] = "{\"metadata\":{\"annotations\":{"
				    "\"" AUTOSCALER "daemonset-pod\":\"false\","
				    "\"" AUTOSCALER "safe-to-evict\":\"false\"}}}";
	struct kube_request request = {.method = "PATCH", .body = slice_of_text(patch)};
	CLEANUP(json_free) yajl_val object = nullptr;
	struct kube_pod id = {};

	address(pod, &id, &request);
	const int r = kube_call(pod->kube, &request, &object, err);
	return r < 0 ? r : create_budget(pod, json_get(object, "metadata"), err);
}

int volume_pod_delete(const struct volume_pod *pod, struct reterr *err)
{
	CLEANUP(json_free) yajl_val object = nullptr;
	struct kube_pod id = {};

	const int r = get(pod, &id, &object, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return kube_pod_delete(pod->kube, &id, err);
}

static bool report_in_use(void *err, yajl_val pod)
{
	yajl_val metadata = json_get(pod, "metadata");
	yajl_val annotations = json_get(metadata, "annotations");

	if (!json_get(annotations, "csi.protofs/key"))
		return false;
	(void)reterr_set(
		err, -EBUSY,
		"the pod %s still serves the claim %s/%s. Stop all applications that have volumes, and wait until the volumes' pods are gone",
		json_get_text(metadata, "name"),
		json_get_text(json_get(metadata, "labels"), "csi.protofs/claim-namespace"),
		json_get_text(annotations, "csi.protofs/claim"));
	return true;
}

int volume_pod_check_none(const struct kube *kube, const char *space, struct reterr *err)
{
	struct kube_request request = {.metadata_only = true};

	(void)snprintf(request.path, KUBE_PATH_SIZE, "namespaces/%s/pods", space);
	const int r = kube_search(kube, &request, report_in_use, err, err);
	return r > 0 ? -EBUSY : r;
}
