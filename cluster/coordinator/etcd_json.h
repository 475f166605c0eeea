/* The codec of etcd's JSON gateway, version 3.4 and later. */
#ifndef PROTOFS_CLUSTER_COORDINATOR_ETCD_JSON_H
#define PROTOFS_CLUSTER_COORDINATOR_ETCD_JSON_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/coordinator/etcd.h"

enum { ETCD_PREFIX_SIZE = 64, ETCD_BODY_MAX = 256 << 10 };

/* The path to which CALL is posted. */
const char *etcd_json_path(enum etcd_call call);
/* PREFIX ends with a slash. -ENOMEM, -EFBIG. */
MUST_CHECK int etcd_json_write(const struct etcd_request *request, const char *prefix,
			       struct buf *out);
/* -EIO: TEXT reports an error; -EBADMSG: it is no reply to CALL, or has keys of another program. */
MUST_CHECK int etcd_json_read(enum etcd_call call, const char *prefix, const char *text,
			      struct etcd_reply *ret, struct reterr *err);

#endif
