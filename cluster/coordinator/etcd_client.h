/* A client of one etcd cluster, over HTTP or HTTPS. One thread at a time makes calls. */
#ifndef PROTOFS_CLUSTER_COORDINATOR_ETCD_CLIENT_H
#define PROTOFS_CLUSTER_COORDINATOR_ETCD_CLIENT_H

#include "base/reterr.h"
#include "base/uuid.h"
#include "cluster/consensus/config.h"
#include "cluster/coordinator/etcd.h"

struct etcd_client;

/* -EINVAL, and ERR says what is wrong with SETTINGS. Reads no file. */
[[nodiscard]] int etcd_settings_check(const struct etcd_settings *settings, struct reterr *err);
/* Fails unless this machine can read the files of SETTINGS, and an endpoint takes a write. */
[[nodiscard]] int etcd_probe(const struct etcd_settings *settings, struct reterr *err);

/* For the keys of CLUSTER. A call takes at most TIMEOUT_MS, unless it must log in. -EINVAL, -ENOMEM. */
[[nodiscard]] int etcd_client_open(const struct etcd_settings *settings, const struct uuid *cluster,
				   uint64_t timeout_ms, struct reterr *err,
				   struct etcd_client **ret);
/* Accepts nullptr. */
void etcd_client_close(struct etcd_client *client);

/*
 * Makes one attempt, and a second after a login if etcd asks for that. After an error the request may
 * still take effect. The next call then goes to the next endpoint, unless all would refuse it too.
 * Fails as http_transport and etcd_json_read(); ERR names the endpoint.
 */
[[nodiscard]] int etcd_client_call(struct etcd_client *client, const struct etcd_request *request,
				   struct etcd_reply *ret, struct reterr *err);

#endif
