/* The codec of etcd's JSON gateway, version 3.4 and later. */
#ifndef PROTOFS_CLUSTER_COORDINATOR_ETCD_JSON_H
#define PROTOFS_CLUSTER_COORDINATOR_ETCD_JSON_H

#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/coordinator/etcd.h"

constexpr int ETCD_PREFIX_SIZE = 64;
constexpr int ETCD_BODY_MAX = 256 << 10;
constexpr int ETCD_TOKEN_SIZE = 4096;

constexpr char ETCD_LOGIN_PATH[] = "/v3/auth/authenticate";

/* The path to which CALL is posted. */
const char *etcd_json_path(enum etcd_call call);
/* PREFIX ends with a slash. -ENOMEM, -EFBIG. */
[[nodiscard]] int etcd_json_write(const struct etcd_request *request, const char *prefix,
				  struct buf *out);
/*
 * If TEXT reports an error, ERR has etcd's message: -ENOKEY the request needs a new token; -EPERM the
 * user or its password is refused; -ENOSPC etcd is over its quota; -EIO any other.
 * -EBADMSG: TEXT is no reply to CALL, or has keys of another program.
 */
[[nodiscard]] int etcd_json_read(enum etcd_call call, const char *prefix, const char *text,
				 struct etcd_reply *ret, struct reterr *err);

/* The same for a login, which returns a token. */
[[nodiscard]] int etcd_json_write_login(const char *user, struct slice password, struct buf *out);
[[nodiscard]] int etcd_json_read_login(const char *text, char ret[static ETCD_TOKEN_SIZE],
				       struct reterr *err);

#endif
