/* A volume's health, as NodeGetVolumeHealth reports it: a list of what is wrong. */
#ifndef PROTOFS_CSI_VOLUME_CONDITIONS_H
#define PROTOFS_CSI_VOLUME_CONDITIONS_H

#include "base/reterr.h"
#include "csi.pb-c.h"
#include "csi/grpc/grpc.h"

constexpr int CONDITIONS_MAX = 16; /* Kubernetes accepts no more */
constexpr int CONDITION_REASON_SIZE = 64;

struct condition {
	Csi__HealthStatus status;
	char reason[CONDITION_REASON_SIZE]; /* in CamelCase */
	char message[RETERR_TEXT_SIZE];     /* valid UTF-8 */
};

struct conditions {
	size_t count;
	struct condition items[CONDITIONS_MAX];
};

/*
 * Appends REASON, unless the list is full. It is a reason of the daemon's health, such as "disk_full",
 * or one of the driver's: "mount_lost", "no_response" or "release_failed".
 */
void conditions_add(struct conditions *conditions, const char *reason, const char *message);

/* The first condition under which requests to the mount wait or fail, or nullptr. */
const struct condition *conditions_inaccessible(const struct conditions *conditions);

/* Answers NodeGetVolumeHealth. */
[[nodiscard]] int conditions_reply(struct grpc_call *call, const char *volume_id,
				   const struct conditions *conditions);

#endif
