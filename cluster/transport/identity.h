/*
 * A member's identity: the files in STORE/cluster/, readable only by their owner.
 *
 *   member.conf         cluster, node, listen, address, block_size; text
 *   ca.pem, ca.key      the cluster's CA; no member has the key of an operator's own CA
 *   node.pem, node.key  this member's certificate, which names its id, and key
 *   trusted.pem         during a rotation: all CAs that are accepted (admin/rotation.h)
 *   next.key            during a rotation: the key that will replace node.key
 *   retired             fingerprints of former CAs, one per line
 *   words               unused join tokens (admin/join_token.h)
 *   state               the election state (consensus/state.h)
 *   timeout             the last election timeout (format/timeout_file.h)
 */
#ifndef PROTOFS_CLUSTER_TRANSPORT_IDENTITY_H
#define PROTOFS_CLUSTER_TRANSPORT_IDENTITY_H

#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "cluster/consensus/config.h"
#include "cluster/link.h"

#define CLUSTER_DIRECTORY "cluster"
#define MEMBER_CONF "member.conf"
#define CLUSTER_COMMIT_FILE "committed" /* in that directory, once the member has run */
constexpr char TRUSTED_FILE[] = "trusted.pem";
constexpr char NEXT_KEY_FILE[] = "next.key";

/* The id in the temporary certificate of a blank peer (admin/bootstrap.h). */
constexpr uint32_t IDENTITY_BLANK_NODE = UINT32_MAX;

struct identity {
	struct uuid cluster;
	uint32_t node;
	char directory[4096];                 /* STORE/cluster */
	char listen[MEMBER_ADDRESS_MAX + 1];  /* listen address */
	char address[MEMBER_ADDRESS_MAX + 1]; /* advertised address */
	uint64_t block_size;                  /* the same in the stores of all members */
};

/* -ENOENT: STORE is not a member; -EBADMSG, -EACCES. ERR names the file. */
[[nodiscard]] int identity_read(const char *store, struct identity *ret, struct reterr *err);

/* Reads the file NAME of the member's directory. Sets RET->max. */
[[nodiscard]] int identity_read_file(const struct identity *identity, const char *name,
				     struct buf *ret, struct reterr *err);

bool identity_has_file(const struct identity *identity, const char *name);
/* Durable on return. A missing file is no error. */
[[nodiscard]] int identity_remove_file(const struct identity *identity, const char *name,
				       struct reterr *err);

/*
 * To make a store a member, call these in order. The first creates the directory and sets its path
 * in IDENTITY; the last is the commit point. Each is durable on return.
 */
[[nodiscard]] int identity_prepare(const char *store, struct identity *identity,
				   struct reterr *err);
[[nodiscard]] int identity_write_file(const struct identity *identity, const char *name,
				      struct slice data, struct reterr *err);
[[nodiscard]] int identity_write(const struct identity *identity, struct reterr *err);

/* ---- Connections: mutual TLS 1.3 ------------------------------------------------------------- */

struct listener;

/* Loads the certificates and the key, as a connection would. ERR names the file. */
[[nodiscard]] int tls_check_files(const struct identity *identity, struct reterr *err);

/*
 * Connects to member NODE at ADDRESS. -EACCES: the server's certificate is not NODE's; -ERR_BLANK_PEER:
 * the server claims to be a blank peer.
 */
[[nodiscard]] int link_dial(const struct identity *identity, const char *address, uint32_t node,
			    unsigned timeout_ms, struct link **ret, struct reterr *err);
/* Connects to the running member IDENTITY from its own machine, which needs no network or DNS. */
[[nodiscard]] int link_dial_self(const struct identity *identity, unsigned timeout_ms,
				 struct link **ret, struct reterr *err);
/*
 * For a joining machine: connects without a client certificate, and pins the server's CA by its
 * FINGERPRINT, unless that is nullptr. -EACCES: another cluster; otherwise as link_dial().
 */
[[nodiscard]] int link_dial_anonymous(const char *address, const uint8_t *fingerprint,
				      unsigned timeout_ms, struct link **ret, struct reterr *err);
/* Waits for connections at identity->listen; port 0 is a free one. -EADDRINUSE, -EACCES, -EADDRNOTAVAIL, -ENOENT. */
[[nodiscard]] int listener_open(const struct identity *identity, struct listener **ret,
				struct reterr *err);
uint16_t listener_port(const struct listener *listener);
/*
 * Returns the next connection that completes its handshake; slow clients delay no others. Anonymous
 * links (peer 0) are bounded in frame size, lifetime and number. One thread at a time. -ECANCELED
 * after listener_shut().
 */
[[nodiscard]] int listener_accept(struct listener *listener, struct link **ret, struct reterr *err);
void listener_shut(struct listener *listener); /* any thread */
void listener_free(struct listener *listener); /* accepts nullptr */

#endif
