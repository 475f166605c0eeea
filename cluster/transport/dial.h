/* Connections of a joining machine. Members use link_dial() of identity.h. */
#ifndef PROTOFS_CLUSTER_TRANSPORT_DIAL_H
#define PROTOFS_CLUSTER_TRANSPORT_DIAL_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/link.h"
#include "cluster/transport/ca.h"

/*
 * Connects without a client certificate, and pins the server's CA by its FINGERPRINT, unless
 * that is NULL. -EACCES: another cluster; otherwise as link_dial().
 */
MUST_CHECK int link_dial_anonymous(const char *address, const uint8_t *fingerprint,
				   unsigned timeout_ms, struct link **ret, struct reterr *err);

#endif
