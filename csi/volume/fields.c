/* Checks parameters, attributes, capabilities and sizes. */
#include "csi/volume/fields.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/backend.h"
#include "csi/kube/objects.h"
#include "csi/volume/volume.h"

constexpr int RPCS_MAX = 8;

/* None names a file, URL, port or identity, or affects ownership. protofs checks the values. */
static const char *const mount_options[] = {
	"rw",
	"noexec",
	"nosuid",
	"nodev",
	"sync",
	"dirsync",
	"noatime",
	"nodiratime",
	"relatime",
	"strictatime",
	"idmap",
	"bandwidth=",
	"bucket_keep=",
	"cache_max=",
	"cache_size=",
	"disk_max=",
	"download=",
	"download_bandwidth=",
	"flush_interval=",
	"free_min=",
	"max_read=",
	"read_ahead=",
	"receivers=",
	"scrub_bucket=",
	"scrub_interval=",
	"snapshot_interval=",
	"snapshot_keep=",
	"spin=",
	"storage_class=",
	"transfers=",
	"undo=",
	"undo_keep=",
	"upload_interval=",
	nullptr,
};

static bool is_listed(const char *const *list, const char *text, size_t length)
{
	for (; *list; list++)
		if (strlen(*list) == length && memcmp(*list, text, length) == 0)
			return true;
	return false;
}

const char *fields_find(Csi__Entry *const *entries, size_t count, const char *key)
{
	while (count-- > 0) /* in a map, the last duplicate counts */
		if (strcmp(entries[count]->key, key) == 0)
			return entries[count]->value;
	return nullptr;
}

static const char *unknown_key(Csi__Entry *const *entries, size_t count, const char *const *known)
{
	static const char *const domains[] = {"csi.storage.k8s.io", "storage.kubernetes.io",
					      nullptr};

	for (size_t i = 0; i < count; i++) {
		const char *key = entries[i]->key;
		if (!is_listed(known, key, strlen(key)) &&
		    !is_listed(domains, key, strcspn(key, "/")))
			return key;
	}
	return nullptr;
}

static int check_durability(struct grpc_call *call, const char *value)
{
	if (value && (strcmp(value, "local") == 0 || strcmp(value, "cloud") == 0))
		return 0;
	return grpc_fail(call, GRPC_INVALID_ARGUMENT,
			 "set durability to local (a dead node loses the writes that it has not "
			 "uploaded) or to cloud (fsync waits for the bucket)");
}

static int check_account(struct grpc_call *call, const char *name)
{
	if (!name || kube_is_name(name))
		return 0;
	return grpc_fail(
		call, GRPC_INVALID_ARGUMENT,
		"serviceAccount must be the name of a service account in the driver's namespace");
}

static int parse_create(struct grpc_call *call, Csi__Entry *const *entries, size_t count, bool *ret)
{
	const char *create = fields_find(entries, count, "create");

	if (create && strcmp(create, "true") != 0 && strcmp(create, "false") != 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "create must be true or false");
	*ret = create && strcmp(create, "true") == 0;
	return 0;
}

int fields_parameters(struct grpc_call *call, Csi__Entry *const *entries, size_t count,
		      struct parameters *ret)
{
	/* "recommended" has no effect. Kubernetes cannot remove a parameter from a class. */
	static const char *const known[] = {"url", "durability", "recommended", "serviceAccount",
					    nullptr};
	const char *unknown = unknown_key(entries, count, known);
	const char *url = fields_find(entries, count, "url");
	const char *durability = fields_find(entries, count, "durability");
	const char *account = fields_find(entries, count, "serviceAccount");

	if (unknown)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"unknown parameter '%.100s'; a StorageClass has url, durability and serviceAccount",
			unknown);
	if (!url)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"set the StorageClass's parameter url to one of " BUCKET_URL_FORMS);
	int r = check_durability(call, durability);
	if (r == 0)
		r = check_account(call, account);
	if (r == 0)
		*ret = (struct parameters){
			.url = url, .durability = durability, .service_account = account};
	return r;
}

int fields_attributes(struct grpc_call *call, Csi__Entry *const *entries, size_t count,
		      struct attributes *ret)
{
	static const char *const known[] = {"durability", "subdir", "create", "serviceAccount",
					    nullptr};
	const char *unknown = unknown_key(entries, count, known);
	const char *durability = fields_find(entries, count, "durability");
	const char *subdir = fields_find(entries, count, "subdir");
	const char *account = fields_find(entries, count, "serviceAccount");
	bool create = false;

	if (unknown)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"unknown volumeAttribute '%.100s'; a volume has durability, subdir, create and serviceAccount",
			unknown);
	if (subdir && !volume_path_is_plain(subdir))
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"subdir must be a relative path without an empty, . or .. component");
	int r = parse_create(call, entries, count, &create);
	if (r == 0)
		r = check_durability(call, durability);
	if (r == 0)
		r = check_account(call, account);
	if (r == 0)
		*ret = (struct attributes){.durability = durability,
					   .subdir = subdir ? subdir : "data",
					   .service_account = account,
					   .create = create};
	return r;
}

int fields_shared_parameters(struct grpc_call *call, Csi__Entry *const *entries, size_t count)
{
	static const char *const known[] = {nullptr};
	const char *unknown = unknown_key(entries, count, known);

	if (!unknown)
		return 0;
	return grpc_fail(call, GRPC_INVALID_ARGUMENT,
			 "unknown parameter '%.100s'; the class of shared volumes has none",
			 unknown);
}

int fields_shared_attributes(struct grpc_call *call, Csi__Entry *const *entries, size_t count,
			     struct attributes *ret)
{
	static const char *const known[] = {"create", nullptr};
	const char *unknown = unknown_key(entries, count, known);

	if (unknown)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"unknown volumeAttribute '%.100s'; a shared volume has only create",
			unknown);
	return parse_create(call, entries, count, &ret->create);
}

/* Without a comma or backslash, VALUE cannot add an option or swallow the next one. */
static bool is_plain_value(const char *value)
{
	while (isalnum((unsigned char)*value) || *value == '.' || *value == '_' || *value == '/')
		value++;
	return !*value;
}

/* Messages leave the value out, since a refused option may hold a secret. */
static int add_option(struct grpc_call *call, const char *option, struct access *access)
{
	const size_t name_length = strcspn(option, "=");
	const size_t value_at = name_length + (option[name_length] == '=');
	const size_t used = strlen(access->options), room = sizeof(access->options) - used;

	if (strcmp(option, "ro") == 0) {
		access->read_only = true;
		return 0;
	}
	if (!is_listed(mount_options, option, value_at) || !is_plain_value(option + value_at))
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"the mount option '%.*s' is malformed or not allowed; each item of "
			"mountOptions must be one of the options in protofs-csi(8)",
			(int)name_length, option);
	if ((size_t)snprintf(access->options + used, room, "%s%s", used ? "," : "", option) >= room)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the mount options are too long");
	return 0;
}

/* Kubernetes asks for MULTI_WRITER for ReadWriteOnce. */
static bool is_single_node(Csi__Mode mode)
{
	return mode == CSI__MODE__SINGLE_NODE_WRITER ||
	       mode == CSI__MODE__SINGLE_NODE_READER_ONLY ||
	       mode == CSI__MODE__SINGLE_NODE_SINGLE_WRITER ||
	       mode == CSI__MODE__SINGLE_NODE_MULTI_WRITER;
}

static bool is_multi_node(Csi__Mode mode)
{
	return mode == CSI__MODE__MULTI_NODE_READER_ONLY ||
	       mode == CSI__MODE__MULTI_NODE_SINGLE_WRITER ||
	       mode == CSI__MODE__MULTI_NODE_MULTI_WRITER;
}

static int check_mount(struct grpc_call *call, const Csi__VolumeCapability *capability)
{
	static const char *const types[] = {"", "protofs", "fuse.protofs", nullptr};

	if (!capability || !capability->access_mode)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the volume's capability is missing");
	const Csi__MountVolume *mount = capability->mount;
	const Csi__Mode mode = capability->access_mode->mode;
	if (!mount || capability->block)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "volumeMode must be Filesystem");
	if (!is_single_node(mode) && !is_multi_node(mode))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the access mode is unknown");
	if (!is_listed(types, mount->fs_type, strlen(mount->fs_type)))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "fsType must be protofs, or unset");
	return 0;
}

int fields_capability(struct grpc_call *call, const Csi__VolumeCapability *capability,
		      struct access *ret)
{
	int r = check_mount(call, capability);
	if (r < 0)
		return r;
	const Csi__MountVolume *mount = capability->mount;
	const Csi__Mode mode = capability->access_mode->mode;
	if (is_multi_node(mode))
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"the access mode must be ReadWriteOncePod or ReadWriteOnce; ReadWriteMany needs the class of shared volumes");

	struct access access = {.read_only = mode == CSI__MODE__SINGLE_NODE_READER_ONLY,
				.shared = mode == CSI__MODE__SINGLE_NODE_MULTI_WRITER};
	for (size_t i = 0; i < mount->n_mount_flags; i++) {
		r = add_option(call, mount->mount_flags[i], &access);
		if (r < 0)
			return r;
	}
	*ret = access;
	return 0;
}

int fields_shared_capability(struct grpc_call *call, const Csi__VolumeCapability *capability,
			     struct access *ret)
{
	const int r = check_mount(call, capability);
	if (r < 0)
		return r;
	const Csi__MountVolume *mount = capability->mount;
	const Csi__Mode mode = capability->access_mode->mode;

	for (size_t i = 0; i < mount->n_mount_flags; i++)
		if (strcmp(mount->mount_flags[i], "ro") != 0)
			return grpc_fail(
				call, GRPC_INVALID_ARGUMENT,
				"a shared volume has no mount option but ro; give others to the members, in the chart's shared.mountOptions");
	*ret = (struct access){.read_only = mount->n_mount_flags > 0 ||
					    mode == CSI__MODE__SINGLE_NODE_READER_ONLY ||
					    mode == CSI__MODE__MULTI_NODE_READER_ONLY};
	return 0;
}

int fields_quota(struct grpc_call *call, const Csi__CapacityRange *range, uint64_t *ret)
{
	const int64_t required = range ? range->required_bytes : 0;
	const int64_t limit = range ? range->limit_bytes : 0;

	if (required < 0 || limit < 0 || (limit > 0 && limit < required))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "the size is negative or above its limit");
	if (limit > 0 && limit < QUOTA_MIN)
		return grpc_fail(call, GRPC_OUT_OF_RANGE, "a volume has at least 1 MiB");
	if (required == 0)
		*ret = (uint64_t)limit;
	else
		*ret = required < QUOTA_MIN ? QUOTA_MIN : (uint64_t)required;
	return 0;
}

int fields_reply_rpcs(struct grpc_call *call, const int *rpcs)
{
	Csi__GetCapabilitiesResponse response = CSI__GET_CAPABILITIES_RESPONSE__INIT;
	Csi__CapabilityType types[RPCS_MAX];
	Csi__Capability capabilities[RPCS_MAX], *list[RPCS_MAX];

	for (size_t i = 0; rpcs[i]; i++) {
		invariant(i < RPCS_MAX);
		csi__capability_type__init(&types[i]);
		csi__capability__init(&capabilities[i]);
		types[i].type = rpcs[i];
		capabilities[i].rpc = &types[i];
		list[response.n_capabilities++] = &capabilities[i];
	}
	response.capabilities = list;
	return grpc_reply(call, &response.base);
}

int fields_reply_validation(struct grpc_call *call,
			    const Csi__ValidateVolumeCapabilitiesRequest *request, int result)
{
	Csi__ValidateVolumeCapabilitiesResponse response;
	Csi__Confirmed confirmed = CSI__CONFIRMED__INIT;

	if (result < 0 && result != -GRPC_INVALID_ARGUMENT)
		return result;
	csi__validate_volume_capabilities_response__init(&response);
	confirmed.volume_capabilities = request->volume_capabilities;
	confirmed.n_volume_capabilities = request->n_volume_capabilities;
	if (result == 0)
		response.confirmed = &confirmed;
	else
		response.message = grpc_text(grpc_error(call));
	return grpc_reply(call, &response.base);
}

static Csi__VolumeUsage usage_of(Csi__VolumeUsage__Unit unit, uint64_t factor, uint64_t total,
				 uint64_t unused, uint64_t available)
{
	Csi__VolumeUsage usage = CSI__VOLUME_USAGE__INIT;

	usage.unit = unit;
	usage.total = (int64_t)(total * factor);
	usage.used = (int64_t)((total - unused) * factor);
	usage.available = (int64_t)(available * factor);
	return usage;
}

int fields_reply_stats(struct grpc_call *call, const struct statvfs *fs)
{
	Csi__NodeGetVolumeStatsResponse response = CSI__NODE_GET_VOLUME_STATS_RESPONSE__INIT;
	Csi__VolumeUsage bytes = usage_of(CSI__VOLUME_USAGE__UNIT__BYTES, fs->f_frsize,
					  fs->f_blocks, fs->f_bfree, fs->f_bavail);
	Csi__VolumeUsage inodes = usage_of(CSI__VOLUME_USAGE__UNIT__INODES, 1, fs->f_files,
					   fs->f_ffree, fs->f_favail);
	Csi__VolumeUsage *usage[] = {&bytes, &inodes};

	response.usage = usage;
	response.n_usage = fs->f_frsize ? ARRAY_SIZE(usage) : 0;
	return grpc_reply(call, &response.base);
}
