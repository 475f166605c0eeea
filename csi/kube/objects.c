/* Pods, nodes, PersistentVolumes and events. Reads name no resourceVersion, and so are never stale. */
#include "csi/kube/objects.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"

constexpr int BODY_MAX = 16 << 10;

bool kube_is_name(const char *text)
{
	const size_t length = strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-.");

	return length > 0 && length < KUBE_NAME_SIZE && !text[length] && text[0] != '.';
}

/* The API server returns the canonical form, which has no decimal point. */
int kube_parse_quantity(const char *text, uint64_t *ret)
{
	static const char *const suffixes[][3] = {
		{"", "", ""},       {"Ki", "k", "e3"},  {"Mi", "M", "e6"},  {"Gi", "G", "e9"},
		{"Ti", "T", "e12"}, {"Pi", "P", "e15"}, {"Ei", "E", "e18"},
	};
	uint64_t number, binary = 1, decimal = 1;

	if (decimal_take_digits(&text, &number) < 0)
		return -EINVAL;
	if (strcmp(text, "m") == 0) { /* 1.1Gi */
		*ret = number / 1000 + (number % 1000 != 0);
		return 0;
	}
	for (size_t i = 0; i < ARRAY_SIZE(suffixes); i++, binary *= 1024, decimal *= 1000)
		for (size_t form = 0; form < ARRAY_SIZE(suffixes[i]); form++) {
			const uint64_t unit = form == 0 ? binary : decimal;
			if (strcmp(text, suffixes[i][form]) == 0 && number <= UINT64_MAX / unit) {
				*ret = number * unit;
				return 0;
			}
		}
	return -EINVAL;
}

static const char *metadata(yajl_val object, const char *name)
{
	return json_get_text(json_get(object, "metadata"), name);
}

static void copy_name(char to[static KUBE_NAME_SIZE], const char *from)
{
	(void)snprintf(to, KUBE_NAME_SIZE, "%s", from);
}

static int get_uid(const struct kube *kube, const struct kube_request *request,
		   char ret[static KUBE_NAME_SIZE], struct reterr *err)
{
	CLEANUP(json_free) yajl_val object = nullptr;

	const int r = kube_call(kube, request, &object, err);
	if (r < 0)
		return r;
	if (!kube_is_name(metadata(object, "uid")))
		return reterr_set(err, -EIO, "the Kubernetes API returns no UID for %.300s",
				  request->path);
	copy_name(ret, metadata(object, "uid"));
	return 0;
}

int kube_cluster_uid(const struct kube *kube, char ret[static KUBE_NAME_SIZE], struct reterr *err)
{
	const struct kube_request request = {.path = "namespaces/kube-system"};

	return get_uid(kube, &request, ret, err);
}

/* ---- Pods ------------------------------------------------------------------------------------ */

static void address_pod(struct kube_request *request, const struct kube_pod *pod)
{
	(void)snprintf(request->path, KUBE_PATH_SIZE, "namespaces/%s/pods/%s", pod->space,
		       pod->name);
}

int kube_pod_exists(const struct kube *kube, const struct kube_pod *pod, struct reterr *err)
{
	struct kube_request request = {};
	char uid[KUBE_NAME_SIZE] = "";

	address_pod(&request, pod);
	const int r = get_uid(kube, &request, uid, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return strcmp(uid, pod->uid) == 0;
}

struct pod_search {
	const char *uid_prefix;
	struct kube_pod *found;
};

static bool match_pod(void *arg, yajl_val item)
{
	const struct pod_search *search = arg;

	if (strncmp(metadata(item, "uid"), search->uid_prefix, strlen(search->uid_prefix)) != 0)
		return false;
	copy_name(search->found->space, metadata(item, "namespace"));
	copy_name(search->found->name, metadata(item, "name"));
	copy_name(search->found->uid, metadata(item, "uid"));
	return true;
}

int kube_pod_find(const struct kube *kube, const char *node, const char *uid_prefix,
		  struct kube_pod *ret, struct reterr *err)
{
	char selector[KUBE_PATH_SIZE] = "";
	const struct kube_request request = {
		.path = "pods", .selector = selector, .metadata_only = true};
	struct pod_search search = {.uid_prefix = uid_prefix, .found = ret};

	if (*node)
		(void)snprintf(selector, sizeof(selector), "spec.nodeName=%s", node);
	return kube_search(kube, &request, match_pod, &search, err);
}

int kube_pod_delete(const struct kube *kube, const struct kube_pod *pod, struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = BODY_MAX};
	struct kube_request request = {.method = "DELETE"};

	int r = buf_printf(&body,
			   "{\"apiVersion\":\"v1\",\"kind\":\"DeleteOptions\","
			   "\"preconditions\":{\"uid\":\"%s\"}}",
			   pod->uid);
	if (r < 0)
		return reterr_set(err, r, "out of memory");
	address_pod(&request, pod);
	request.body = buf_slice(&body);
	r = kube_call(kube, &request, nullptr, err);
	return r == -ENOENT || r == -ESTALE ? 0 : r;
}

/* ---- Nodes ----------------------------------------------------------------------------------- */

struct node_search {
	kube_name_fn *accepts;
	const void *arg;
	struct kube_node *found;
};

static bool match_node(void *arg, yajl_val item)
{
	const struct node_search *search = arg;
	yajl_val taints = json_get(json_get(item, "spec"), "taints");
	yajl_val conditions = json_get(json_get(item, "status"), "conditions");

	if (!search->accepts(search->arg, metadata(item, "name")))
		return false;
	*search->found = (struct kube_node){};
	copy_name(search->found->name, metadata(item, "name"));
	for (size_t i = 0; json_at(conditions, i); i++)
		if (json_has_text(json_at(conditions, i), "type", "Ready"))
			search->found->ready =
				json_has_text(json_at(conditions, i), "status", "True");
	for (size_t i = 0; json_at(taints, i); i++)
		if (json_has_text(json_at(taints, i), "key", "node.kubernetes.io/out-of-service"))
			search->found->out_of_service = true;
	return true;
}

int kube_node_find(const struct kube *kube, const char *name, kube_name_fn *accepts,
		   const void *arg, struct kube_node *ret, struct reterr *err)
{
	char selector[KUBE_PATH_SIZE] = "";
	const struct kube_request request = {.path = "nodes", .selector = selector};
	struct node_search search = {.accepts = accepts, .arg = arg, .found = ret};

	if (*name)
		(void)snprintf(selector, sizeof(selector), "metadata.name=%s", name);
	return kube_search(kube, &request, match_node, &search, err);
}

/* The kubelet reports a shutdown only by this text. */
static bool match_shutdown(void *, yajl_val item)
{
	yajl_val conditions = json_get(json_get(item, "status"), "conditions");

	for (size_t i = 0; json_at(conditions, i); i++)
		if (strstr(json_get_text(json_at(conditions, i), "message"),
			   "node is shutting down"))
			return true;
	return false;
}

int kube_node_shuts_down(const struct kube *kube, const char *name, struct reterr *err)
{
	char selector[KUBE_PATH_SIZE] = "";
	const struct kube_request request = {.path = "nodes", .selector = selector};

	(void)snprintf(selector, sizeof(selector), "metadata.name=%s", name);
	return kube_search(kube, &request, match_shutdown, nullptr, err);
}

/* ---- PersistentVolumes and events ------------------------------------------------------------ */

static bool is_handle_of(const char *handle, const char *url)
{
	const size_t length = strlen(url);

	return strncmp(handle, url, length) == 0 && !handle[length + strspn(handle + length, "/")];
}

int kube_volume_get(const struct kube *kube, const char *name, const char *url,
		    struct kube_volume *ret, struct reterr *err)
{
	CLEANUP(json_free) yajl_val volume = nullptr;
	struct kube_request request = {};

	(void)snprintf(request.path, KUBE_PATH_SIZE, "persistentvolumes/%s", name);
	const int r = kube_call(kube, &request, &volume, err);
	if (r < 0)
		return r;
	yajl_val spec = json_get(volume, "spec");
	yajl_val annotations = json_get(json_get(volume, "metadata"), "annotations");
	const char *capacity = json_get_text(json_get(spec, "capacity"), "storage");

	if (!is_handle_of(json_get_text(json_get(spec, "csi"), "volumeHandle"), url))
		return reterr_set(err, -ENOENT, "the PersistentVolume %s is another volume", name);
	if (kube_parse_quantity(capacity, &ret->capacity) < 0)
		return reterr_set(err, -EINVAL, "the PersistentVolume %s has the invalid size '%s'",
				  name, capacity);
	copy_name(ret->claim_from, json_get_text(annotations, KUBE_CLAIM_FROM));
	return 0;
}

static void open_member(struct json_writer *w, const char *name)
{
	json_key(w, name);
	json_open(w, JSON_MAP);
}

int kube_event(const struct kube *kube, const char *node, const struct kube_pod *pod,
	       enum kube_event_type type, const char *reason, const char *message,
	       struct reterr *err)
{
	CLEANUP(buf_done) struct buf body = {.max = BODY_MAX};
	struct kube_request request = {.method = "POST"};
	struct json_writer w = {.out = &body};
	char now[UTC_TEXT_SIZE];

	json_open(&w, JSON_MAP);
	open_member(&w, "metadata");
	json_name_string(&w, "generateName", "protofs-csi-");
	json_close(&w, JSON_MAP);
	open_member(&w, "involvedObject");
	json_name_string(&w, "apiVersion", "v1");
	json_name_string(&w, "kind", pod ? "Pod" : "Node");
	json_name_string(&w, "namespace", pod ? pod->space : "");
	json_name_string(&w, "name", pod ? pod->name : node);
	json_name_string(&w, "uid", pod ? pod->uid : node); /* as `kubectl describe node` expects */
	json_close(&w, JSON_MAP);
	open_member(&w, "source");
	json_name_string(&w, "component", "protofs-csi");
	json_name_string(&w, "host", node);
	json_close(&w, JSON_MAP);
	json_name_string(&w, "type", type == KUBE_NORMAL ? "Normal" : "Warning");
	json_name_string(&w, "reason", reason);
	json_name_string(&w, "message", message);
	json_name_string(&w, "firstTimestamp", utc_format(clock_wall_ns(), now));
	json_name_string(&w, "lastTimestamp", now);
	json_name_uint(&w, "count", 1);
	if (json_close(&w, JSON_MAP) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	(void)snprintf(request.path, KUBE_PATH_SIZE, "namespaces/%s/events",
		       pod ? pod->space : "default");
	request.body = buf_slice(&body);
	return kube_call(kube, &request, nullptr, err);
}
