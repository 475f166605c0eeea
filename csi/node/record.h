/*
 * What a node remembers of a volume across restarts: one JSON object, replaced atomically.
 *
 *             publish            mounted             mount dies         pod deleted
 *   RELEASED <-------> CLAIMING --------> PUBLISHED -----------> BROKEN -----------> EVICTED
 *      ^      failure                         |                    |                    |
 *      +-------------- RELEASING <------------+--------------------+--------------------+
 *        released, or taken over               unpublish, or the pod has vanished
 *
 *   RELEASED   The store, if there is one, is only a cache. The Secret is deleted.
 *   CLAIMING   The store may hold the bucket, but no pod has seen it. Written before the Secret.
 *   PUBLISHED  The pod may have written. Written before the bind mount.
 *   BROKEN     The pod's containers have a dead mount. Written before that mount is replaced.
 *   EVICTED    Kubernetes has accepted the pod's deletion.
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

struct record {
	enum record_state state;
	char url[VOLUME_URL_SIZE];
	char target[PATH_MAX];
	char holder[HOLDER_TEXT_SIZE];
	char volume_name[KUBE_NAME_SIZE];     /* of the PersistentVolume; may be empty */
	char service_account[KUBE_NAME_SIZE]; /* of the volume's pod; may be empty */
	struct kube_pod pod;                  /* empty without podInfoOnMount */
	bool read_only;
};

/* DIR is the volume's directory. -ENOENT; -EBADMSG damaged, or of a later version. */
MUST_CHECK int record_load(const char *dir, struct record *ret, struct reterr *err);
/* Saves RECORD with STATE, and creates DIR if necessary. A failure leaves RECORD unchanged. */
MUST_CHECK int record_move(const char *dir, struct record *record, enum record_state state,
			   struct reterr *err);

/* PUBLISHED, BROKEN or EVICTED. */
bool record_has_pod(const struct record *record);

#endif
