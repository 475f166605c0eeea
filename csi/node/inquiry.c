/*
 * The owner is read before these facts, and the take-over names its claim. So the take-over fails
 * if the holder has mounted again in between.
 */
#include "csi/node/inquiry.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "csi/kube/claims.h"

static bool is_holder(const void *holder, const char *node)
{
	return holder_is_on(holder, node);
}

static bool is_same(const char *a, const char *b)
{
	return *a && strcmp(a, b) == 0;
}

static int ask_about_holder(struct inquiry *q, const struct kube *kube)
{
	const char *node = holder_node_name(&q->holder);

	int r = kube_node_find(kube, node, is_holder, &q->holder, &q->holder_node, &q->api_error);
	q->facts.out_of_service = q->holder_node.out_of_service;
	if (r < 0 || !*q->holder.pod)
		return r;
	if (r > 0)
		node = q->holder_node.name;
	r = kube_pod_find(kube, node, q->holder.pod, &q->holder_pod, &q->api_error);
	/* The holder's name has only the first of the pods that share the volume. */
	if (r == 0 && *q->volume_name && !q->facts.same_node)
		r = kube_volume_find_pod(kube, q->volume_name, node, is_holder, &q->holder,
					 &q->holder_pod, &q->api_error);
	q->facts.pod_deleted = r == 0;
	return r;
}

static int gather(struct inquiry *q, const struct kube *kube)
{
	struct takeover_facts *facts = &q->facts;

	facts->annotated = is_same(q->claim_from, q->owner.claim);
	if (holder_parse(q->owner.host, &q->holder) == 0) {
		facts->same_cluster = is_same(q->holder.cluster, q->self.cluster);
		facts->same_node = is_same(q->holder.node, q->self.node);
		facts->same_pod = is_same(q->holder.pod, q->self.pod);
		facts->lossless = q->holder.lossless;
	}
	if (!kube || !*q->pod->uid)
		return reterr_set(&q->api_error, -ENOTSUP, "%s",
				  kube ? "the CSIDriver lacks podInfoOnMount"
				       : "KUBERNETES_SERVICE_HOST is not set");
	const int r = kube_pod_exists(kube, q->pod, &q->api_error);
	facts->wanted = r > 0;
	return r >= 0 && facts->same_cluster ? ask_about_holder(q, kube) : r;
}

/* ---- The message ----------------------------------------------------------------------------- */

[[gnu::format(printf, 2, 3)]] static void add(char *message, const char *format, ...)
{
	const size_t length = strlen(message);
	va_list args;

	va_start(args, format);
	(void)vsnprintf(message + length, GRPC_ERROR_SIZE - length, format, args);
	va_end(args);
}

static void add_holder(char *message, const struct inquiry *q)
{
	if (!q->facts.same_cluster)
		add(message, "'%s'", q->owner.host);
	else if (*q->holder_node.name)
		add(message, "node %s", q->holder_node.name);
	else
		add(message, "%snode %s", q->facts.answered ? "the deleted " : "", q->holder.node);
	if (*q->holder_pod.name)
		add(message, " for pod %s/%s", q->holder_pod.space, q->holder_pod.name);
}

static const char *loss_of(const struct inquiry *q)
{
	if (q->owner.state == OWNER_STOPPED)
		return "nothing, unless the holder has mounted it again since its clean stop";
	return q->facts.lossless ? "only writes that were not synced"
				 : "all writes that the holder has not uploaded, even synced ones";
}

static void advise_take_over(char *message, const struct inquiry *q)
{
	add(message, ". A take-over loses %s", loss_of(q));
	add(message,
	    ". Only if the holder cannot release the volume: `kubectl annotate --overwrite pv %s " KUBE_CLAIM_FROM
	    "=%s`",
	    *q->volume_name ? q->volume_name : "NAME", q->owner.claim);
	if (*q->holder_node.name && !q->facts.same_node)
		add(message,
		    ", or if the node is powered off: `kubectl taint node %s node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`",
		    q->holder_node.name);
}

/* A ready node releases the volume by itself, and loses nothing. */
static void add_remedy(char *message, const struct inquiry *q, enum takeover_verdict verdict)
{
	if (verdict == TAKEOVER_WAIT_API || verdict == TAKEOVER_WAIT_UNWANTED)
		return;
	if (!q->holder_node.ready || q->facts.same_node)
		advise_take_over(message, q);
	else if (*q->holder_pod.name)
		add(message,
		    ". To move it, delete that pod. A Deployment needs `strategy: {type: Recreate}`, or all its pods on one node");
	else
		add(message,
		    ". If that takes long, see the log of protofs-csi there. The holder's ID is %s",
		    q->owner.claim);
}

bool inquiry_run(struct inquiry *inquiry, const struct kube *kube,
		 char message[static GRPC_ERROR_SIZE])
{
	inquiry->facts.answered = gather(inquiry, kube) >= 0;
	const enum takeover_verdict verdict = takeover_decide(&inquiry->facts);
	const bool allowed = takeover_allows(verdict);

	*message = '\0';
	add(message, "the volume %s ", allowed ? "was taken over from" : "is held by");
	add_holder(message, inquiry);
	add(message, "; %s", takeover_reason(verdict));
	if (verdict == TAKEOVER_WAIT_API)
		add(message, " (%s)", inquiry->api_error.text);
	if (allowed)
		add(message, ". A take-over loses %s", loss_of(inquiry));
	else
		add_remedy(message, inquiry, verdict);
	return allowed;
}
