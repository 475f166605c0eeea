/* The other end of control.h: asks a running member, and waits for its answer. */
#ifndef PROTOFS_CLUSTER_ADMIN_CONTROL_CLIENT_H
#define PROTOFS_CLUSTER_ADMIN_CONTROL_CLIENT_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/admin/control_message.h"

/*
 * Asks the member NODE at ADDRESS, and if it says that the writer has to be asked, the writer. RET gets what the answer carries.
 * Errors are those of the answer, of link_dial, and -EBADMSG.
 */
MUST_CHECK int control_ask(const struct identity *identity, const char *address, uint32_t node,
			   const struct control_request *request, struct buf *ret,
			   struct reterr *err);
/*
 * The same of this store's own member or, if its store is not mounted, of the first of the others that answers. RET_NODE: who has
 * answered.
 */
MUST_CHECK int control_ask_any(const struct identity *identity,
			       const struct control_request *request, uint32_t *ret_node,
			       struct buf *ret, struct reterr *err);
/* JOIN, with the word that the machine got. */
MUST_CHECK int control_join(const struct invite *invite, const struct control_request *request,
			    struct buf *ret, struct reterr *err);

#endif
