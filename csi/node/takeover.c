/* The table of take-overs. The first row that matches applies. */
#include "csi/node/takeover.h"

enum takeover_verdict takeover_decide(const struct takeover_facts *facts)
{
	if (!facts->answered)
		return TAKEOVER_WAIT_API;
	if (!facts->wanted) /* a kubelet that was cut off still mounts for deleted pods */
		return TAKEOVER_WAIT_UNWANTED;
	if (facts->annotated)
		return TAKEOVER_BY_ANNOTATION;
	if (!facts->same_cluster)
		return TAKEOVER_WAIT_FOREIGN;
	if (facts->lossless && (facts->pod_deleted || (facts->same_node && facts->same_pod)))
		return TAKEOVER_BY_DURABILITY;
	if (facts->out_of_service && !facts->same_node)
		return TAKEOVER_BY_TAINT;
	if (facts->lossless)
		return TAKEOVER_WAIT_POD;
	/* Neither a missing store nor a missing Node proves that the disk will not return. */
	return facts->same_node ? TAKEOVER_WAIT_STORE : TAKEOVER_WAIT_NODE;
}

static const struct {
	bool allows;
	const char *reason;
} verdicts[] = {
	[TAKEOVER_WAIT_API] = {false, "a take-over needs the Kubernetes API"},
	[TAKEOVER_WAIT_UNWANTED] = {false, "the pod that asks for it does not exist"},
	[TAKEOVER_WAIT_FOREIGN] = {false, "that is not a node of this cluster"},
	[TAKEOVER_WAIT_POD] = {false, "it moves when that pod is deleted"},
	[TAKEOVER_WAIT_STORE] = {false,
				 "that is this node, but its store is missing: check its disk"},
	[TAKEOVER_WAIT_NODE] = {false, "it moves when that node has uploaded and released it"},
	[TAKEOVER_BY_ANNOTATION] = {true, "its annotation allows that"},
	[TAKEOVER_BY_TAINT] = {true, "that node is out of service"},
	[TAKEOVER_BY_DURABILITY] = {true, "no pod uses it there, and it has durability=cloud"},
};

bool takeover_allows(enum takeover_verdict verdict)
{
	return verdicts[verdict].allows;
}

const char *takeover_reason(enum takeover_verdict verdict)
{
	return verdicts[verdict].reason;
}
