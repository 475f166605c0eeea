/* Who may take a volume that its holder has not released. Pure; time is no input. */
#ifndef PROTOFS_CSI_NODE_TAKEOVER_H
#define PROTOFS_CSI_NODE_TAKEOVER_H

/* Each fact is true only if it is proven. */
struct takeover_facts {
	bool answered;       /* the API has answered every question */
	bool wanted;         /* the pod that asks exists */
	bool annotated;      /* the PersistentVolume names the holder's claim */
	bool same_cluster;   /* the holder is a driver of this cluster */
	bool same_node;      /* ... on this node, whose store is therefore lost */
	bool same_pod;       /* ... for the pod that asks */
	bool lossless;       /* the holder has mounted with durability=cloud */
	bool pod_deleted;    /* the holder's pod, and no other has the volume on that node */
	bool out_of_service; /* the holder's Node exists, and has that taint */
};

enum takeover_verdict {
	TAKEOVER_WAIT_API,
	TAKEOVER_WAIT_UNWANTED,
	TAKEOVER_WAIT_FOREIGN,
	TAKEOVER_WAIT_POD,
	TAKEOVER_WAIT_STORE,
	TAKEOVER_WAIT_NODE,
	TAKEOVER_BY_ANNOTATION,
	TAKEOVER_BY_TAINT,
	TAKEOVER_BY_DURABILITY,
};

enum takeover_verdict takeover_decide(const struct takeover_facts *facts);
bool takeover_allows(enum takeover_verdict verdict);
/* A clause for messages. */
const char *takeover_reason(enum takeover_verdict verdict);

#endif
