/*
 * What a node remembers of a volume across restarts: one JSON object, replaced atomically.
 * After an upgrade, supervisors of the previous version still read it.
 *
 *             publish            mounted             mount dies         pods deleted
 *   RELEASED <-------> CLAIMING --------> PUBLISHED -----------> BROKEN -----------> EVICTED
 *      ^      failure                         |                    |                    |
 *      +-------------- RELEASING <------------+--------------------+--------------------+
 *        released, or taken over               the last pod is unpublished, or has vanished
 *
 *   RELEASED   The store, if there is one, is only a cache. The Secret is deleted.
 *   CLAIMING   The store may hold the bucket, but no pod has seen it. Written before the Secret.
 *   PUBLISHED  Pods may have written, and others may join. Each is recorded before its bind mount.
 *   BROKEN     The pods' containers have a dead mount. Written before that mount is replaced.
 *   EVICTED    Kubernetes has accepted the pods' deletion.
 *   RELEASING  No pod may use the store until its release has succeeded.
 */
#ifndef PROTOFS_CSI_NODE_RECORD_H
#define PROTOFS_CSI_NODE_RECORD_H

#include <limits.h>

#include "csi/kube/objects.h"
#include "csi/node/holder.h"
#include "csi/volume/volume.h"

enum record_state {
	RECORD_RELEASED,
	RECORD_CLAIMING,
	RECORD_PUBLISHED,
	RECORD_BROKEN,
	RECORD_EVICTED,
	RECORD_RELEASING,
	RECORD_STATES,
};

constexpr int RECORD_USES_MAX = 128;

/* One pod's bind mount */
struct record_use {
	char target[PATH_MAX];
	struct kube_pod pod; /* empty without podInfoOnMount */
	bool read_only;
	struct record_use *next; /* owned */
};

struct record {
	enum record_state state;
	char url[VOLUME_URL_SIZE];
	char holder[HOLDER_TEXT_SIZE];
	char volume_name[KUBE_NAME_SIZE];     /* of the PersistentVolume; may be empty */
	char service_account[KUBE_NAME_SIZE]; /* of the volume's pod; may be empty */
	struct record_use first;              /* the last use stays here after its end */
};

/* DIR is the volume's directory. -ENOENT; -EBADMSG damaged, or of a later version. */
[[nodiscard]] int record_load(const char *dir, struct record *ret, struct reterr *err);
/* Saves RECORD with STATE, and creates DIR if necessary. A failure leaves RECORD unchanged. */
[[nodiscard]] int record_move(const char *dir, struct record *record, enum record_state state,
			      struct reterr *err);

/* Frees all uses but the first. For CLEANUP. */
void record_drop_others(struct record *record);

/* The use of TARGET, or nullptr. */
const struct record_use *record_find(const struct record *record, const char *target);
/* Both save the record, and a failure leaves it unchanged. The last use cannot be removed. */
[[nodiscard]] int record_add(const char *dir, struct record *record, const struct record_use *use,
			     struct reterr *err);
[[nodiscard]] int record_remove(const char *dir, struct record *record,
				const struct record_use *use, struct reterr *err);

/* PUBLISHED, BROKEN or EVICTED. */
bool record_has_pod(const struct record *record);

#endif
