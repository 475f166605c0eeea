/*
 * Makes a store a member, by founding or joining a cluster. The membership is prepared in memory;
 * membership_write() then saves it in the unmounted store.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_MEMBERSHIP_H
#define PROTOFS_CLUSTER_ADMIN_MEMBERSHIP_H

#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/admin/join_token.h"
#include "cluster/consensus/state.h"
#include "cluster/transport/identity.h"

constexpr char RETIRED_FILE[] = "retired";

struct address;

struct membership {
	struct identity identity; /* without its directory */
	struct member_state state;
	struct buf ca, ca_key, certificate, key;
	const struct ca *own_ca; /* input: the operator's CA, whose key no member has; or nullptr */
	struct buf settings;     /* the inviting member's, for the new store */
};

/* Parses HOST[:PORT]; the default port is 7420. -EINVAL. */
[[nodiscard]] int membership_read_address(const char *text, struct address *ret,
					  struct reterr *err);
/*
 * Sets the LISTEN and advertised ADDRESS; either may be nullptr. The default port is 7420, and LISTEN
 * defaults to a free loopback port. The port is not kept bound. -EINVAL: the address cannot be
 * advertised; or as listener_open().
 */
[[nodiscard]] int membership_set_addresses(const char *listen, const char *address,
					   struct identity *ret, struct reterr *err);

/* The next two take the addresses from RET, and release its buffers on failure. */
/* Founds a cluster whose first member is STORE, with the id NODE. */
[[nodiscard]] int membership_found(const struct uuid *store, uint32_t node, uint64_t block_size,
				   struct membership *ret, struct reterr *err);
/*
 * Joins a cluster. The caller then creates the store with the id and block size of RET's identity.
 * It can be repeated with the same ATTEMPT (join_token.h).
 * Fails as link_dial() and join_token_redeem().
 */
[[nodiscard]] int membership_join(const struct join_token *token, const struct uuid *attempt,
				  struct membership *ret, struct reterr *err);
/* The same, if TOKEN's secret is a proof (secret.h). Replaces a member with the same address. */
[[nodiscard]] int membership_enroll(const struct join_token *token, const struct uuid *store,
				    struct membership *ret, struct reterr *err);
/* Whether STORE has joined with TOKEN. If so, RET gets its identity and state. */
bool membership_has_joined(const char *store, const struct join_token *token,
			   struct membership *ret);

/* Durable on return. The store becomes a member only with the last write. */
[[nodiscard]] int membership_write(const struct membership *membership, const char *store,
				   struct reterr *err);
constexpr int MEMBERSHIP_CA_SIZE = 2 * CA_FINGERPRINT_SIZE + 1;
/* The fingerprint of the member's CA, as text. False if it cannot be read. */
bool membership_ca(const struct identity *identity, char ret[static MEMBERSHIP_CA_SIZE]);
/*
 * Gives a stopped member a new key and certificate, from the CA that issued TOKEN or, if TOKEN is
 * nullptr, from a new CA. Data and election state are kept. Repeat it after a crash or an error.
 * -EKEYREVOKED: the member has retired that CA.
 */
[[nodiscard]] int membership_renew(const struct identity *identity, const struct join_token *token,
				   const struct ca *own_ca, struct reterr *err);
/*
 * Builds in RET the file RETIRED_FILE for a change to the CA with FINGERPRINT, or to a new one if
 * that is nullptr. -EKEYREVOKED: the member has retired that CA.
 */
[[nodiscard]] int membership_retire(const struct identity *identity, const uint8_t *fingerprint,
				    struct buf *ret, struct reterr *err);

struct moved_member {
	uint32_t node;
	const char *address;
};
/*
 * Saves the addresses in IDENTITY, that of a stopped member, and those of the COUNT OTHERS. -ENOENT:
 * one is no member; -EINVAL. Repeat it after a crash.
 */
[[nodiscard]] int membership_set_members(const struct identity *identity,
					 const struct moved_member *others, unsigned count,
					 struct reterr *err);
/* Gives the stopped member STORE new ADDRESSES. -EBUSY: it must be ALONE, but is not. */
[[nodiscard]] int membership_move(const char *store, const struct identity *addresses, bool alone,
				  struct reterr *err);

void membership_done(struct membership *membership);

/* -ESTALE: IDENTITY belongs to another store, so STORE lacks what that member acknowledged. */
[[nodiscard]] int membership_check_store(const struct identity *identity, const struct uuid *store,
					 struct reterr *err);

#endif
