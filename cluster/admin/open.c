/* cluster_open(): connects a running member to the TLS transport and the control server. */
#include <errno.h>
#include <stdlib.h>

#include "cluster/admin/bucket.h"
#include "cluster/admin/control_message.h"
#include "cluster/admin/departure.h"
#include "cluster/admin/monitor.h"
#include "cluster/admin/rotation.h"
#include "cluster/peers/peers.h"
#include "cluster/run.h"

struct tls_net {
	struct identity identity;
	struct listener *listener;
	struct monitor *monitor;
};

static int net_dial(void *arg, const struct member *to, struct link **ret, struct reterr *err)
{
	const struct tls_net *net = arg;

	return link_dial(&net->identity, to->address, to->node, DIAL_MS, ret, err);
}

static int net_accept(void *arg, struct link **ret, struct reterr *err)
{
	return listener_accept(((struct tls_net *)arg)->listener, ret, err);
}

static void serve_rehost(struct cluster *cluster, struct link *link, struct slice payload)
{
	CLEANUP(buf_done) struct buf reply = {.max = CONTROL_SIZE_MAX};
	struct control_request request;
	struct reterr err = {};

	int r = control_authorize(cluster, link, CONTROL_REHOST, payload, &request, &err);
	if (r == 0)
		r = machines_record(cluster, link, request.payload, &err);
	control_reply(cluster, link, r, &err, &reply);
}

static bool net_serve(void *arg, struct cluster *cluster, struct link *link, uint8_t type,
		      struct slice payload)
{
	const struct tls_net *net = arg;

	if (rotation_serve(cluster, &net->identity, link, type, payload))
		return true;
	if (type == CONTROL_DEPARTURE) {
		departure_serve(cluster, link, payload);
		return true;
	}
	if (type == CONTROL_BUCKET) {
		bucket_serve(cluster, link, payload);
		return true;
	}
	if (type == CONTROL_REHOST) {
		serve_rehost(cluster, link, payload);
		return true;
	}
	const bool served = control_serve(cluster, &net->identity, link, type, payload);
	if (type == CONTROL_STATUS)
		monitor_heard(cluster, link->peer, payload);
	return served;
}

static void net_shut(void *arg)
{
	struct tls_net *net = arg;

	monitor_stop(net->monitor);
	listener_shut(net->listener);
}

static void net_free(void *arg)
{
	struct tls_net *net = arg;

	monitor_free(net->monitor);
	listener_free(net->listener);
	free(net);
}

int cluster_open(const struct cluster_options *options, struct reterr *err, struct cluster **ret)
{
	struct tls_net *net = calloc(1, sizeof(*net));

	if (!net)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = identity_read(options->store, &net->identity, err);
	if (r == 0)
		r = listener_open(&net->identity, &net->listener, err);
	if (r < 0) {
		free(net);
		return r;
	}
	const struct net calls = {.dial = net_dial,
				  .accept = net_accept,
				  .shut = net_shut,
				  .serve = net_serve,
				  .free = net_free,
				  .arg = net};
	struct cluster *cluster;
	r = cluster_run(options, &net->identity, &calls, err, &cluster);
	if (r < 0)
		return r;
	r = monitor_start(cluster, &net->identity, options, &net->monitor, err);
	if (r < 0)
		cluster_close(cluster);
	else
		*ret = cluster;
	return r;
}
