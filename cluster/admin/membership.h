/*
 * How a store becomes a member: it founds a cluster, or joins one. Everything is prepared in memory; membership_write() then puts it
 * into the store, which nobody has open.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_MEMBERSHIP_H
#define PROTOFS_CLUSTER_ADMIN_MEMBERSHIP_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"
#include "cluster/admin/join_token.h"
#include "cluster/consensus/state.h"
#include "cluster/transport/identity.h"

struct membership {
	struct identity identity; /* without its directory */
	struct member_state state;
	struct buf authority, authority_key, certificate, key;
	struct buf settings; /* that the inviting member has given, for whoever makes the store */
};

/*
 * Where a member waits for the others, and where they reach it; either can be NULL. LISTEN without a port means 7420, and the default
 * is a free port of this machine's loopback. The port is free on return. -EINVAL nobody could reach it; or as listener_open.
 */
MUST_CHECK int membership_place(const char *listen, const char *address, struct identity *ret,
				struct reterr *err);

/* Both take the identity's addresses from RET, and release what they have set in it after an error. */
/* STORE, whose own number is NODE, is the first member. */
MUST_CHECK int membership_found(const struct uuid *store, uint32_t node, uint64_t block_size,
				struct membership *ret, struct reterr *err);
/* STORE does not exist yet; its node and block size have to be those of RET's identity. The errors of link_dial and invite_take. */
MUST_CHECK int membership_join(const struct invite *invite, const struct uuid *store,
			       struct membership *ret, struct reterr *err);

/* Durable on return. Before the last step the store is no member. */
MUST_CHECK int membership_write(const struct membership *membership, const char *store,
				struct reterr *err);
enum { MEMBERSHIP_AUTHORITY_SIZE = 2 * AUTHORITY_FINGERPRINT_SIZE + 1 };
/* The fingerprint of the member's authority, as text. False: it cannot be read. */
bool membership_authority(const struct identity *identity,
			  char ret[static MEMBERSHIP_AUTHORITY_SIZE]);
/*
 * Gives the member IDENTITY, which does not run, a new key and certificate: from the authority of whoever has made INVITE, or, if that
 * is NULL, from a new one. Its data and its votes stay. After a crash or an error, it has to be done again. -EKEYREVOKED
 * INVITE comes from an authority that it has given up before.
 */
MUST_CHECK int membership_renew(const struct identity *identity, const struct invite *invite,
				struct reterr *err);
/*
 * Gives a member of STORE that is alone in its cluster the addresses of PLACE. -EBUSY there are others, who know the old one.
 */
MUST_CHECK int membership_move(const char *store, const struct identity *place, struct reterr *err);

void membership_done(struct membership *membership);

/* -ESTALE the files of IDENTITY were made for another store than STORE, which therefore lacks what that member has acknowledged. */
MUST_CHECK int membership_check_store(const struct identity *identity, const struct uuid *store,
				      struct reterr *err);

#endif
