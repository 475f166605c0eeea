/* A volume's ID, which is its URL, and the rule of one operation at a time. Errors: grpc_fail(). */
#ifndef PROTOFS_CSI_VOLUME_VOLUME_H
#define PROTOFS_CSI_VOLUME_VOLUME_H

#include "base/hash.h"
#include "csi/config.h"
#include "csi/grpc/grpc.h"

constexpr int VOLUME_URL_SIZE = 768;

struct volume {
	char url[VOLUME_URL_SIZE];      /* canonical */
	char key[HASH_TEXT_LENGTH + 1]; /* a file name for URL; stores are found by it */
	struct volume *next;            /* in the list of locked volumes */
};

/* NOT_FOUND: ID is no URL, so no such volume can exist. INVALID_ARGUMENT: empty or refused. */
[[nodiscard]] int volume_from_id(struct grpc_call *call, const struct csi_config *config,
				 const char *id, struct volume *ret);
/* The volume NAME directly below URL. Different names give different volumes. INVALID_ARGUMENT. */
[[nodiscard]] int volume_from_name(struct grpc_call *call, const struct csi_config *config,
				   const char *url, const char *name, struct volume *ret);

/* False if a volume with the same key is locked. VOLUME must not move until it is unlocked. */
[[nodiscard]] bool volume_trylock(struct volume *volume);
/* The same, with ABORTED. */
[[nodiscard]] int volume_lock(struct grpc_call *call, struct volume *volume);
/* Locks any NAME instead of a URL, such as a shared volume's or a target. ABORTED. */
[[nodiscard]] int volume_lock_name(struct grpc_call *call, const char *name, struct volume *ret);
/* For CLEANUP: accepts a volume that is not locked. */
void volume_unlock(struct volume *volume);

/* Whether PATH is relative, without control characters and without an empty, . or .. component. */
bool volume_path_is_plain(const char *path);

#endif
