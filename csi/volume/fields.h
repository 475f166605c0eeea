/*
 * The fields that requests of both services have. Errors are INVALID_ARGUMENT from grpc_fail(),
 * unless stated. Returned strings belong to the request.
 */
#ifndef PROTOFS_CSI_VOLUME_FIELDS_H
#define PROTOFS_CSI_VOLUME_FIELDS_H

#include <sys/statvfs.h>

#include "csi.pb-c.h"
#include "csi/grpc/grpc.h"

/* The value of KEY in a map, or nullptr. */
const char *fields_find(Csi__Entry *const *entries, size_t count, const char *key);

/* A StorageClass's parameters */
struct parameters {
	const char *url;
	const char *durability;      /* "local" or "cloud" */
	const char *service_account; /* of the daemon's pod; a valid name, or nullptr */
};

/* A PersistentVolume's volumeAttributes */
struct attributes {
	const char *durability;
	const char *subdir; /* a plain path; symbolic links are the caller's concern */
	const char *service_account;
	bool create;
};

/* Both refuse unknown keys, except those that Kubernetes adds. */
[[nodiscard]] int fields_parameters(struct grpc_call *call, Csi__Entry *const *entries,
				    size_t count, struct parameters *ret);
[[nodiscard]] int fields_attributes(struct grpc_call *call, Csi__Entry *const *entries,
				    size_t count, struct attributes *ret);

/* The same for a shared volume, which has no parameter, and only the attribute create. */
[[nodiscard]] int fields_shared_parameters(struct grpc_call *call, Csi__Entry *const *entries,
					   size_t count);
[[nodiscard]] int fields_shared_attributes(struct grpc_call *call, Csi__Entry *const *entries,
					   size_t count, struct attributes *ret);

constexpr int QUOTA_MIN = 1 << 20;
constexpr int ACCESS_OPTIONS_SIZE = 1024;

struct access {
	bool read_only; /* by the access mode, or the option ro */
	bool shared;    /* ReadWriteOnce: other pods of the node may use the volume too */
	char options[ACCESS_OPTIONS_SIZE]; /* for `protofs mount -o`, without ro; may be empty */
};

/* Checks the access mode, the type and the mount options. A nullptr CAPABILITY is an error. */
[[nodiscard]] int fields_capability(struct grpc_call *call, const Csi__VolumeCapability *capability,
				    struct access *ret);
/* The same for a shared volume, which can have any access mode, and no option but ro. */
[[nodiscard]] int fields_shared_capability(struct grpc_call *call,
					   const Csi__VolumeCapability *capability,
					   struct access *ret);

/* The quota in bytes for RANGE; 0 if that is nullptr or empty. Also OUT_OF_RANGE. */
[[nodiscard]] int fields_quota(struct grpc_call *call, const Csi__CapacityRange *range,
			       uint64_t *ret);

/* Answers ControllerGetCapabilities or NodeGetCapabilities. RPCS ends with 0. */
[[nodiscard]] int fields_reply_rpcs(struct grpc_call *call, const int *rpcs);
/* Answers ValidateVolumeCapabilities. RESULT is that of checking them, and is returned unless it is 0 or INVALID_ARGUMENT. */
[[nodiscard]] int fields_reply_validation(struct grpc_call *call,
					  const Csi__ValidateVolumeCapabilitiesRequest *request,
					  int result);
/* Answers NodeGetVolumeStats. FS may be zeroed. */
[[nodiscard]] int fields_reply_stats(struct grpc_call *call, const struct statvfs *fs);

#endif
