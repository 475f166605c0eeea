/*
 * CONTROL_DISCOVER: a blank peer asks another peer whether it is a member. The two have no CA in
 * common, so each proves that it knows the secret. Nothing in the exchange is confidential.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_DISCOVERY_H
#define PROTOFS_CLUSTER_ADMIN_DISCOVERY_H

#include "cluster/admin/control_message.h"
#include "cluster/admin/secret.h"

struct discovery {
	bool is_member;
	uint8_t fingerprint[CA_FINGERPRINT_SIZE]; /* a member: of its CA */
	struct uuid incarnation;                  /* a blank peer: new for each process */
	uint8_t peers[SECRET_PROOF_SIZE]; /* a blank peer: a digest of its address and its list */
};

/* -EACCES: ADDRESS has another secret, or none; -EBADMSG; or as link_dial(). */
[[nodiscard]] int discovery_ask(const struct secret *secret, const char *address,
				struct discovery *ret, struct reterr *err);
/* Appends the answer to REQUEST to OUT. SECRET may be nullptr. -EACCES; -ENOMEM. */
[[nodiscard]] int discovery_answer(const struct secret *secret,
				   const struct control_request *request,
				   const struct discovery *self, struct buf *out,
				   struct reterr *err);

/* Checks that REQUEST proves SECRET, which may be nullptr, for its field `store`. -EACCES. */
[[nodiscard]] int discovery_check(const struct secret *secret, enum secret_purpose purpose,
				  const struct control_request *request, struct reterr *err);

#endif
