/* The client side of control.h: synchronous requests to a running member. */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_CLIENT_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_CLIENT_H

#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/admin/control_message.h"

/*
 * Sends REQUEST to member NODE at ADDRESS, following redirects. RET gets the reply's payload. Fails
 * as the server or link_dial() does, or with -EBADMSG.
 */
[[nodiscard]] int control_call(const struct identity *identity, const char *address, uint32_t node,
			       const struct control_request *request, struct buf *ret,
			       struct reterr *err);
/* The same, to the local member or, if it is down, to the first peer that replies (RET_NODE). */
[[nodiscard]] int control_call_any(const struct identity *identity,
				   const struct control_request *request, uint32_t *ret_node,
				   struct buf *ret, struct reterr *err);
/* Sends REQUEST to MEMBER, and follows no redirect. -EHOSTUNREACH no connection; -EPROTO refused. */
[[nodiscard]] int control_ask(const struct identity *identity, const struct member *member,
			      const struct control_request *request, unsigned timeout_ms,
			      struct buf *ret, struct reterr *err);
/* Sends JOIN or RENEW to the member that issued TOKEN. */
[[nodiscard]] int control_join(const struct join_token *token,
			       const struct control_request *request, struct buf *ret,
			       struct reterr *err);
/* Sends REQUEST to any server at ADDRESS. The caller must authenticate the reply. */
[[nodiscard]] int control_call_unverified(const char *address,
					  const struct control_request *request, struct buf *ret,
					  struct reterr *err);

#endif
